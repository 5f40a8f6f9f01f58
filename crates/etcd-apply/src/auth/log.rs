//! Logs changes of users and roles with etcd's messages, and with the user who made them.

use etcd_auth::Store;
use etcd_input::quote_list;

use crate::auth::AuthCommand;

/// What a line needs of the state before its change.
pub(crate) struct AuthLog<'c> {
    command: &'c AuthCommand,
    was_enabled: bool,
    /// The roles of the user that the command names.
    roles: Vec<String>,
}

impl<'c> AuthLog<'c> {
    pub(crate) fn before(command: &'c AuthCommand, store: &Store) -> AuthLog<'c> {
        AuthLog { command, was_enabled: store.is_enabled(), roles: roles(command, store) }
    }

    /// Logs a command that has succeeded. A restart may apply an entry again, with the same `index`.
    pub(crate) fn write(self, store: &Store, caller: &str, index: u64) {
        use AuthCommand as C;
        macro_rules! log {
            ($level:ident, $($fields:tt)*) => {
                tracing::$level!(requested_by = caller, index, $($fields)*)
            };
        }
        let old = quote_list(self.roles);
        let new = quote_list(roles(self.command, store));
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        match self.command {
            C::Enable if self.was_enabled => {
                log!(info, "authentication is already enabled; ignored auth enable request")
            }
            C::Enable => log!(info, "enabled authentication"),
            C::Disable if self.was_enabled => log!(info, "disabled authentication"),
            C::UserAdd(user) => log!(info, user_name = user.name, "added a user"),
            C::UserDelete(user) => {
                log!(info, user_name = user.name, user_roles = %old, "deleted a user")
            }
            C::UserChangePassword(user) => {
                log!(info, user_name = user.name, user_roles = %old, "changed a password of a user")
            }
            C::UserGrantRole(grant) if old == new => log!(
                warn, user_name = grant.user, user_roles = %old, duplicate_role_name = grant.role,
                "ignored grant role request to a user"
            ),
            C::UserGrantRole(grant) => log!(
                info, user_name = grant.user, user_roles = %new, added_role_name = grant.role,
                "granted a role to a user"
            ),
            C::UserRevokeRole(revoke) => log!(
                info, user_name = revoke.name, old_user_roles = %old, new_user_roles = %new,
                revoked_role_name = revoke.role, "revoked a role from a user"
            ),
            C::RoleAdd(role) => log!(info, role_name = role.name, "created a role"),
            C::RoleDelete(role) => log!(info, role_name = role.role, "deleted a role"),
            C::RoleGrantPermission(grant) => {
                let permission = grant.perm.clone().unwrap_or_default();
                // etcd calls the role a user here.
                log!(
                    info,
                    user_name = grant.name,
                    permission_name = permission.perm_type().as_str_name(),
                    key = text(&permission.key),
                    range_end = text(&permission.range_end),
                    "granted/updated a permission to a user"
                );
            }
            C::RoleRevokePermission(revoke) => log!(
                info,
                role_name = revoke.role,
                key = text(&revoke.key),
                range_end = text(&revoke.range_end),
                "revoked a permission on range"
            ),
            C::Disable | C::Status | C::Authenticate(_) => {}
            C::UserGet(_) | C::UserList | C::RoleGet(_) | C::RoleList => {}
        }
    }
}

fn roles(command: &AuthCommand, store: &Store) -> Vec<String> {
    let user = match command {
        AuthCommand::UserDelete(request) => &request.name,
        AuthCommand::UserChangePassword(request) => &request.name,
        AuthCommand::UserGrantRole(request) => &request.user,
        AuthCommand::UserRevokeRole(request) => &request.name,
        _ => return Vec::new(),
    };
    store.roles_of(user).unwrap_or_default()
}
