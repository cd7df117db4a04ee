"""The Django admin pages for users, their roles, and the read-only log of their actions."""

from typing import Any

from django.contrib import admin
from django.contrib.auth import get_user_model
from django.contrib.auth.admin import UserAdmin
from django.contrib.auth.models import Group
from django.http import HttpRequest
from django.urls import reverse_lazy

from bankweb.identity.models import Action
from bankweb.identity.roles import Role, role_of

User = get_user_model()
admin.site.site_url = reverse_lazy("cluster")
admin.site.unregister(User)


@admin.register(User)
class PersonAdmin(UserAdmin):
    """Django's user admin; a new user is a viewer unless another role is chosen."""

    list_display = ("username", "role", "first_name", "last_name", "is_active", "last_login")
    list_filter = ("groups", "is_superuser", "is_active")
    add_fieldsets = (
        *UserAdmin.add_fieldsets,
        (
            "Role",
            {
                "fields": ("groups", "is_superuser"),
                "description": "A viewer sees everything and changes nothing; a teller also pays; "
                "an operator also operates the bank; an admin (superuser) also manages people.",
            },
        ),
    )

    @admin.display(description="Role")
    def role(self, user: Any) -> str:
        role = role_of(user)
        return role.name.lower() if role else "none: cannot sign in"

    def get_readonly_fields(self, request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Keep admins from removing their own rights here. They can on ``/people/``, which warns them."""
        return ("is_superuser", "is_staff", "is_active") if obj == request.user else ()

    def get_changeform_initial_data(self, request: HttpRequest) -> dict[str, Any]:
        viewer_groups = Group.objects.filter(name=Role.VIEWER.name.lower())
        return {"groups": list(viewer_groups), **super().get_changeform_initial_data(request)}

    def save_model(self, request: HttpRequest, obj: Any, form: Any, change: bool) -> None:
        # Every superuser must be able to open ``/admin/``, for which Django requires ``is_staff``.
        obj.is_staff = obj.is_staff or obj.is_superuser
        super().save_model(request, obj, form, change)


@admin.register(Action)
class ActionAdmin(admin.ModelAdmin):
    list_display = ("at", "actor", "command", "arguments", "result")
    list_filter = ("command", "actor")
    search_fields = ("command", "result")
    date_hierarchy = "at"

    def has_add_permission(self, request: HttpRequest) -> bool:
        return False

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        return False

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        return False
