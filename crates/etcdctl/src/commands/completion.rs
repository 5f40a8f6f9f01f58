//! Finds members, users, roles, contexts and keys for a shell's completion.

use std::time::Duration;

use etcd_cli::{Blank, ParsedArgs};
use etcd_client_core::Client;
use etcd_console::context::file::ContextFile;
use etcd_console::settings::Settings;
use etcd_console::{Result, context};
use etcd_proto::etcdserverpb as pb;

use crate::scan::Scan;

/// The shell waits meanwhile. `--command-timeout` replaces it.
const TIMEOUT: Duration = Duration::from_secs(1);
/// No page is read after this many keys were found.
const MAX_KEYS: usize = 1000;

#[derive(Clone, Copy)]
enum Subject {
    Members,
    Users,
    Roles,
    Keys,
}

/// The words that fit a blank. After a failure there are none.
pub(crate) fn lookup(blank: &Blank<'_>) -> Option<Vec<String>> {
    let command = blank.command.strip_prefix("etcdctl ").unwrap_or_default();
    let position = blank.args.arguments.len();
    if blank
        .flag
        .map_or((command, position) == ("context delete", 0), |it| it == context::FLAG.name)
    {
        return Some(ContextFile::read().map(|file| file.names()).unwrap_or_default());
    }
    let subject = match (command, position) {
        _ if blank.flag.is_some() => return None,
        // A command line follows.
        ("watch", _) if blank.args.separator.is_some() => return None,
        ("get" | "del" | "watch" | "history" | "undo", 0 | 1)
        | ("put" | "ls" | "export" | "lock" | "elect", 0)
        | ("role grant-permission", 2 | 3)
        | ("role revoke-permission", 1 | 2) => Subject::Keys,
        ("member remove" | "member update" | "member promote" | "member replace", 0)
        | ("move-leader", 0) => Subject::Members,
        ("user get" | "user delete" | "user passwd" | "tenant delete", 0)
        | ("user grant-role" | "user revoke-role", 0) => Subject::Users,
        ("role get" | "role delete" | "role grant-permission" | "role revoke-permission", 0)
        | ("user grant-role" | "user revoke-role", 1) => Subject::Roles,
        ("role grant-permission", 1) => {
            return Some(["read", "readwrite", "write"].map(str::to_owned).into());
        }
        _ => return None,
    };
    Some(ask_in_time(blank, subject).unwrap_or_default())
}

fn ask_in_time(blank: &Blank<'_>, subject: Subject) -> Result<Vec<String>> {
    let Blank { args, typed, .. } = blank;
    let limit =
        if args.is_set("command-timeout") { args.duration("command-timeout") } else { TIMEOUT };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let words =
        runtime.block_on(async { tokio::time::timeout(limit, ask(args, subject, typed)).await });
    // A name lookup may still be blocked.
    runtime.shutdown_background();
    words?
}

async fn ask(args: &ParsedArgs, subject: Subject, typed: &str) -> Result<Vec<String>> {
    let Some(settings) = Settings::read_silently(args).await? else { return Ok(Vec::new()) };
    let client = Client::connect(settings.config).await?;
    Ok(match subject {
        Subject::Members => {
            let members = client.call(pb::MemberListRequest { linearizable: false }).await?.members;
            let word = |member: &pb::Member| {
                let is_unique = members.iter().filter(|it| it.name == member.name).count() == 1;
                match is_unique && !member.name.is_empty() && member.name.starts_with(typed) {
                    true => member.name.clone(),
                    false => format!("{:x}", member.id),
                }
            };
            members.iter().map(word).collect()
        }
        Subject::Users => client.call(pb::AuthUserListRequest {}).await?.users,
        Subject::Roles => client.call(pb::AuthRoleListRequest {}).await?.roles,
        Subject::Keys => keys(&client, typed).await?,
    })
}

/// The keys that start with `typed`, each up to its next slash.
async fn keys(client: &Client, typed: &str) -> Result<Vec<String>> {
    // A shorter root lets a slash right after `typed` end a level.
    let mut scan = Scan::of_names(typed.as_bytes(), typed.len().saturating_sub(1));
    let mut words = Vec::new();
    while let Some(page) = scan.next(client).await? {
        let entries = scan.entries(&page).into_iter();
        // A name that is not UTF-8 is never offered, but the shell must not rule it out.
        words.extend(entries.map(|(name, _)| String::from_utf8_lossy(&name).into_owned()));
        if words.len() >= MAX_KEYS {
            // The shell must not insert a start that only these first keys share.
            words.push(typed.to_owned());
            break;
        }
    }
    Ok(words)
}
