//! The client's calls of the Auth service.

use super::{Client, Failure, Login, LoginChannel};
use etcd_proto::authpb::Permission;
use etcd_proto::etcdserverpb as pb;
use pb::auth_client::AuthClient;

impl Client {
    /// Logs in. All later calls send the token.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn login(self, name: &str, password: &str) -> Result<Client, Failure> {
        let request =
            pb::AuthenticateRequest { name: name.to_owned(), password: password.to_owned() };
        let token = self.call(self.auth().authenticate(request))?.token;
        Ok(self.with_login(Login::with_token(token)))
    }

    /// Makes all later calls with these credentials.
    #[must_use]
    pub fn with_login(mut self, login: Login) -> Client {
        self.channel.login = login;
        self
    }

    /// The token of [`Client::login`].
    ///
    /// # Panics
    ///
    /// When the client has not logged in.
    pub fn token(&self) -> &str {
        self.channel.login.fixed_token().expect("a login")
    }

    /// Adds a user.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn add_user(&self, name: &str, password: &str) -> Result<(), Failure> {
        let (name, password) = (name.to_owned(), password.to_owned());
        let request = pb::AuthUserAddRequest { name, password, ..Default::default() };
        self.call(self.auth().user_add(request)).map(drop)
    }

    /// Adds a role with one permission.
    ///
    /// # Errors
    ///
    /// [`Failure`]; the role may be there without the permission.
    pub fn add_role(&self, name: &str, permission: Permission) -> Result<(), Failure> {
        let request = pb::AuthRoleAddRequest { name: name.to_owned() };
        self.call(self.auth().role_add(request))?;
        let request =
            pb::AuthRoleGrantPermissionRequest { name: name.to_owned(), perm: Some(permission) };
        self.call(self.auth().role_grant_permission(request)).map(drop)
    }

    /// Gives a user a role.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn grant_role(&self, user: &str, role: &str) -> Result<(), Failure> {
        let (user, role) = (user.to_owned(), role.to_owned());
        let request = pb::AuthUserGrantRoleRequest { user, role };
        self.call(self.auth().user_grant_role(request)).map(drop)
    }

    /// Enables authentication.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn enable_auth(&self) -> Result<(), Failure> {
        self.call(self.auth().auth_enable(pb::AuthEnableRequest {})).map(drop)
    }

    /// Lists all users with their roles.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn users(&self) -> Result<Vec<(String, Vec<String>)>, Failure> {
        let listed = self.call(self.auth().user_list(pb::AuthUserListRequest {}))?;
        let with_roles = listed.users.into_iter().map(|name| {
            let request = pb::AuthUserGetRequest { name: name.clone() };
            Ok((name, self.call(self.auth().user_get(request))?.roles))
        });
        with_roles.collect()
    }

    /// Lists all roles with their permissions.
    ///
    /// # Errors
    ///
    /// [`Failure`].
    pub fn roles(&self) -> Result<Vec<(String, Vec<Permission>)>, Failure> {
        let listed = self.call(self.auth().role_list(pb::AuthRoleListRequest {}))?;
        let with_permissions = listed.roles.into_iter().map(|role| {
            let request = pb::AuthRoleGetRequest { role: role.clone() };
            Ok((role, self.call(self.auth().role_get(request))?.perm))
        });
        with_permissions.collect()
    }

    fn auth(&self) -> AuthClient<LoginChannel> {
        AuthClient::new(self.channel.clone())
    }
}
