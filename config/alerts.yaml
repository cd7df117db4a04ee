# Alerts for Prometheus, from the figures that the site serves at /api/metrics/. docs/operations.md says what to do.
# Give each bank one job, of any name, with its sites as targets. Every site reports every node, so the rules
# merge the sites first: a node is up if any site sees it.
groups:
  - name: paxos-bank
    rules:
      - alert: BankSiteDown
        expr: up == 0 and on (job) last_over_time(bank_node_up[1d])
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The site {{ $labels.instance }} does not answer, or refuses the token.
      - alert: BankUnobserved
        expr: absent(bank_node_up)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: No site reports on the bank, so no other alert about its nodes can fire.
      - alert: BankClusterWithoutLeader
        expr: max by (job, cluster) (bank_node_leads) == 0
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: Cluster {{ $labels.cluster }} has no leader, so its accounts cannot pay.
      - alert: BankClusterOneFailureFromStopping
        # The voters are a bare majority, or fewer.
        expr: >
          sum by (job, cluster) (max by (job, cluster, node) (bank_node_up unless bank_node_learns == 1))
          <= floor(count by (job, cluster) (max by (job, cluster, node) (bank_node_up)) / 2) + 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: If cluster {{ $labels.cluster }} loses one more node, it stops.
      - alert: BankNodeDown
        expr: max by (job, cluster, node) (bank_node_up) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} has been down for five minutes.
      - alert: BankNodeLags
        # A site repeats the last figures of a node that it no longer sees.
        expr: max by (job, cluster, node) (bank_node_lag unless bank_node_up == 0) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} does not catch up; its disk may be too slow.
      - alert: BankQueueGrows
        expr: max by (job, cluster, node) (bank_node_queue unless bank_node_up == 0) > 10000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: More arrives at node {{ $labels.node }} than its cluster can do. It refuses requests from 20,000 on.
      - alert: BankHistoryGivesWay
        expr: max by (job, cluster, node) (bank_node_history_gives_way unless bank_node_up == 0) == 1
        labels: {severity: warning}
        annotations:
          summary: The disk of node {{ $labels.node }} is nearly full, so its history drops the oldest transfers early.
      - alert: BankActionsNotLogged
        expr: increase(bank_site_unlogged_actions_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The site's database did not take actions of users; its disk may be full.
      - alert: BankCertificateExpires
        expr: bank_site_certificate_expiry_timestamp_seconds - time() < 30 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.instance }} expires within 30 days, as do those of the nodes made with it.
