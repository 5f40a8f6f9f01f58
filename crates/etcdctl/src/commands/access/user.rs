//! The commands below `user`.

use etcd_cli::{Failure, Flag, Kind, ParsedArgs};
use etcd_client_core::log::log;
use etcd_console::arguments::exactly;
use etcd_console::output::lines;
use etcd_console::settings::{connect, send};
use etcd_console::terminal::{ask_password, print, read_password};
use etcd_console::{AUTHENTICATION, Command, Result, run};
use etcd_proto::authpb::UserAddOptions;
use etcd_proto::etcdserverpb as pb;

use super::role;

pub(crate) const USER: Command = Command {
    name: "user",
    about: "User related commands. Use `etcdctl user --help` to see subcommands",
    description: "User related commands",
    group: AUTHENTICATION,
    subcommands: &[ADD, DELETE, GET, GRANT_ROLE, LIST, PASSWD, REVOKE_ROLE],
    ..Command::EMPTY
};

const ADD: Command = Command {
    name: "add",
    synopsis: "add <user name or user:password> [options] [flags]",
    about: "Adds a new user",
    action: run!(add),
    flags: ADD_FLAGS,
    ..Command::EMPTY
};

const ADD_FLAGS: &[Flag] = &[
    Flag::new(
        "interactive",
        Kind::Bool,
        "true",
        "Read password from stdin instead of interactive terminal",
    ),
    Flag::new("new-user-password", Kind::Text, "", "Supply password from the command line flag"),
    Flag::new(
        "no-password",
        Kind::Bool,
        "false",
        "Create a user without password (CN based auth only)",
    ),
];

const DELETE: Command = Command {
    name: "delete",
    synopsis: "delete <user name> [flags]",
    about: "Deletes a user",
    action: run!(delete),
    ..Command::EMPTY
};

const GET: Command = Command {
    name: "get",
    synopsis: "get <user name> [options] [flags]",
    about: "Gets detailed information of a user",
    action: run!(get),
    flags: &[Flag::new(
        "detail",
        Kind::Bool,
        "false",
        "Show permissions of roles granted to the user",
    )],
    ..Command::EMPTY
};

const GRANT_ROLE: Command = Command {
    name: "grant-role",
    synopsis: "grant-role <user name> <role name> [flags]",
    about: "Grants a role to a user",
    action: run!(grant_role),
    ..Command::EMPTY
};

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "Lists all users",
    action: run!(list),
    ..Command::EMPTY
};

const PASSWD: Command = Command {
    name: "passwd",
    synopsis: "passwd <user name> [options] [flags]",
    about: "Changes password of user",
    action: run!(passwd),
    flags: &[Flag::new(
        "interactive",
        Kind::Bool,
        "true",
        "If true, read password from stdin instead of interactive terminal",
    )],
    ..Command::EMPTY
};

const REVOKE_ROLE: Command = Command {
    name: "revoke-role",
    synopsis: "revoke-role <user name> <role name> [flags]",
    about: "Revokes a role from a user",
    action: run!(revoke_role),
    ..Command::EMPTY
};

async fn add(args: &ParsedArgs) -> Result {
    let [user] = exactly(args, "user add command requires user name as its argument")?;
    let (no_password, given) = (args.is_true("no-password"), args.text("new-user-password"));
    let (name, password) = match user.split_once(':') {
        _ if no_password => (&*user, String::new()),
        _ if !given.is_empty() => (&*user, given),
        Some(("", _)) => return Err(Failure::bad_arguments("empty user name is not allowed")),
        Some((name, password)) => (name, password.to_owned()),
        None => (&*user, new_password(args, &user)?),
    };
    if password.is_empty() && !no_password {
        log(
            "warn",
            "the password is empty, which means --no-password: this user can never get one",
            &[],
        );
    }
    let request = pb::AuthUserAddRequest {
        name: name.to_owned(),
        // Otherwise anybody could log in with the empty password.
        options: Some(UserAddOptions { no_password: password.is_empty() }),
        password,
        hashed_password: String::new(),
    };
    send(args, request, format!("User {name} created\n")).await
}

async fn delete(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "user delete command requires user name as its argument")?;
    let done = format!("User {name} deleted\n");
    send(args, pb::AuthUserDeleteRequest { name }, done).await
}

async fn get(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "user get command requires user name as its argument")?;
    let (client, printer) = connect(args).await?;
    let response = client.call(pb::AuthUserGetRequest { name: name.clone() }).await?;
    if !args.is_true("detail") {
        let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
        return printer.print(&response, format!("User: {name}\nRoles:{roles}\n"));
    }
    print(format!("User: {name}\n"))?;
    for role in &response.roles {
        print("\n")?;
        role::show(&client, printer, role).await?;
    }
    Ok(())
}

async fn list(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "user list command requires no arguments")?;
    let (client, printer) = connect(args).await?;
    let response = client.call(pb::AuthUserListRequest {}).await?;
    printer.print(&response, lines(&response.users))
}

async fn passwd(args: &ParsedArgs) -> Result {
    let [name] = exactly(args, "user passwd command requires user name as its argument")?;
    let password = new_password(args, &name)?;
    let request =
        pb::AuthUserChangePasswordRequest { name, password, hashed_password: String::new() };
    send(args, request, "Password updated\n").await
}

async fn grant_role(args: &ParsedArgs) -> Result {
    let [user, role] =
        exactly(args, "user grant command requires user name and role name as its argument")?;
    let done = format!("Role {role} is granted to user {user}\n");
    send(args, pb::AuthUserGrantRoleRequest { user, role }, done).await
}

async fn revoke_role(args: &ParsedArgs) -> Result {
    let [name, role] =
        exactly(args, "user revoke-role requires user name and role name as its argument")?;
    let done = format!("Role {role} is revoked from user {name}\n");
    send(args, pb::AuthUserRevokeRoleRequest { name, role }, done).await
}

/// Prompts twice, or with `--interactive=false` reads a line. Both drop outer blanks, as the login does.
fn new_password(args: &ParsedArgs, name: &str) -> Result<String> {
    if !args.is_true("interactive") {
        return read_password(std::io::stdin().lock());
    }
    let password = ask_password(&format!("Password of {name}: "))?;
    if password.is_empty() {
        return Err(Failure::bad_arguments("empty password"));
    }
    if password != ask_password(&format!("Type password of {name} again for confirmation: "))? {
        return Err(Failure::bad_arguments("given passwords are different"));
    }
    Ok(password)
}
