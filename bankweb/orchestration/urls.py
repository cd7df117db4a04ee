"""URLs of the forms that act on nodes and links, or reset the bank."""

from django.urls import path

from bankweb.identity.roles import changed_by_admins, open_to_operators, open_to_viewers
from bankweb.orchestration import pages

urlpatterns = [
    path("nodes/<int:node>/<str:action>/", open_to_operators(pages.node_action), name="node-action"),
    path("links/", open_to_operators(pages.link_fault), name="link-fault"),
    path("heal/", open_to_operators(pages.heal), name="heal"),
    path("heal/<int:cluster>/", open_to_operators(pages.heal_cluster), name="heal-cluster"),
    # Viewers may see the confirmation page. The POST still needs an operator.
    path("reset/", open_to_viewers(pages.reset), name="reset"),
    path("reset/start-over/", changed_by_admins(pages.start_over), name="start-over"),
]
