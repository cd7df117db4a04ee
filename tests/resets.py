"""Resets that reach only some nodes."""

from consensus.client.admin_client import AdminClient
from consensus.client.sealing import Sealing


async def reset_with(admin: AdminClient, nodes, incarnation=2, hold_s=0.0) -> Sealing:
    """The other nodes hear nothing from the command. It does not wait for leaders."""
    sealing = Sealing(admin.topology, admin.call, "A reset")
    sealing.nodes = list(nodes)
    await sealing.begin(await sealing.ask(), incarnation, hold_s=hold_s)
    return sealing
