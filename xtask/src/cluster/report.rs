//! Formats the table of members and the line that sets up a shell.

use anyhow::Result;
use comfy_table::{ContentArrangement, Table, presets};
use etcd_proto::etcdserverpb as pb;

use super::client;
use super::member::Member;
use super::process;
use super::state_file::Cluster;

/// One line of the table.
struct Row {
    name: String,
    id: String,
    peer_urls: String,
    client_url: String,
    role: &'static str,
    process: String,
}

/// Returns the table of all members, with the status that the running ones report.
pub(crate) async fn table(cluster: &Cluster) -> String {
    let mut rows = Vec::new();
    let known = known_members(cluster).await;
    for member in &cluster.members {
        let status = match process::is_running(member) {
            true => client::status(member).await,
            false => Err(anyhow::anyhow!("does not run")),
        };
        rows.push(row(member, &status, &known));
    }
    render(&rows)
}

/// Returns the member list of the first member that responds.
async fn known_members(cluster: &Cluster) -> Vec<pb::Member> {
    for member in cluster.members.iter().filter(|member| process::is_running(member)) {
        if let Ok(members) = client::members(member).await {
            return members;
        }
    }
    Vec::new()
}

fn row(member: &Member, status: &Result<pb::StatusResponse>, known: &[pb::Member]) -> Row {
    let known = known.iter().find(|known| known.name == member.name);
    let role = match status {
        Err(_) if !process::is_running(member) => "stopped",
        Err(_) => "does not respond",
        Ok(status) if status.leader == 0 => "sees no leader",
        Ok(status) => match &status.header {
            Some(header) if header.member_id == status.leader => "leader",
            _ if status.is_learner => "learner",
            _ => "follower",
        },
    };
    Row {
        name: member.name.clone(),
        id: known.map(|known| format!("{:x}", known.id)).unwrap_or_default(),
        peer_urls: known.map(|known| known.peer_urls.join(" ")).unwrap_or_default(),
        client_url: member.client_url.clone(),
        role,
        process: member.process.map(|process| process.to_string()).unwrap_or_default(),
    }
}

fn render(rows: &[Row]) -> String {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    table.set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(["member", "id", "peer URL", "client URL", "role", "process"]);
    for row in rows {
        table.add_row([
            &row.name,
            &row.id,
            &row.peer_urls,
            &row.client_url,
            row.role,
            &row.process,
        ]);
    }
    table.to_string()
}

/// Returns the shell command that puts the programs beside the server on the search path, and
/// points etcdctl at this cluster.
pub(crate) fn export_line(cluster: &Cluster) -> String {
    let mut line = String::from("export");
    let programs = cluster.program.parent().filter(|it| it.is_absolute());
    if let Some(programs) = programs.filter(|it| it.join("etcdctl").is_file()) {
        line += &format!(" PATH={}:\"$PATH\"", quote(&programs.to_string_lossy()));
    }
    let endpoints: Vec<_> = cluster.members.iter().map(|m| m.client_url.as_str()).collect();
    line += &format!(" ETCDCTL_ENDPOINTS={}", quote(&endpoints.join(",")));
    if let Some(identity) = cluster.members.iter().find_map(|m| m.identity.as_ref()) {
        let files = [&identity.authority, &identity.certificate, &identity.key];
        for (name, file) in ["CACERT", "CERT", "KEY"].iter().zip(files) {
            line += &format!(" ETCDCTL_{name}={}", quote(&file.to_string_lossy()));
        }
    }
    line
}

/// Quotes a word for a POSIX shell, unless it has no special character.
fn quote(word: &str) -> String {
    match word.chars().all(|it| it.is_ascii_alphanumeric() || "/.,:_-".contains(it)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::plan;
    use crate::cluster::topology::Security;
    use crate::subprocess;
    use expect_test::expect;
    use std::path::Path;
    use std::process::Command;

    fn status(member_id: u64, leader: u64) -> Result<pb::StatusResponse> {
        let header = Some(pb::ResponseHeader { member_id, ..Default::default() });
        Ok(pb::StatusResponse { header, leader, ..Default::default() })
    }

    #[test]
    fn the_table_shows_roles_and_stopped_members() {
        let cluster = plan::local(Path::new("/c"), 3, 2379, Security::Plain).unwrap();
        let known: Vec<_> = (1..=2)
            .map(|number| pb::Member {
                id: 0xa0 + number,
                name: format!("m{number}"),
                peer_urls: vec![format!("http://127.0.0.1:{}", 2370 + 10 * number)],
                ..Default::default()
            })
            .collect();
        let mut members = cluster.members;
        members[0].process = Some(7);
        let rows = [
            row(&members[0], &status(0xa1, 0xa1), &known),
            row(&members[1], &status(0xa2, 0xa1), &known),
            row(&members[2], &Err(anyhow::anyhow!("no")), &known),
        ];
        expect![[r#"
            ┌────────┬────┬───────────────────────┬───────────────────────┬──────────┬─────────┐
            │ member ┆ id ┆ peer URL              ┆ client URL            ┆ role     ┆ process │
            ╞════════╪════╪═══════════════════════╪═══════════════════════╪══════════╪═════════╡
            │ m1     ┆ a1 ┆ http://127.0.0.1:2380 ┆ http://127.0.0.1:2379 ┆ leader   ┆ 7       │
            │ m2     ┆ a2 ┆ http://127.0.0.1:2390 ┆ http://127.0.0.1:2389 ┆ follower ┆         │
            │ m3     ┆    ┆                       ┆ http://127.0.0.1:2399 ┆ stopped  ┆         │
            └────────┴────┴───────────────────────┴───────────────────────┴──────────┴─────────┘"#]]
        .assert_eq(&render(&rows));
    }

    #[test]
    fn a_shell_gets_the_programs_endpoints_and_certificates_from_the_export_line() {
        let directory = tempfile::Builder::new().prefix("it's my $HOME ").tempdir().unwrap();
        let mut cluster = plan::local(directory.path(), 2, 2379, Security::Tls).unwrap();
        cluster.program = directory.path().join("etcd-server");
        assert!(!export_line(&cluster).contains("PATH="));
        std::fs::write(directory.path().join("etcdctl"), "").unwrap();
        let variables = "$PATH $ETCDCTL_ENDPOINTS $ETCDCTL_CACERT $ETCDCTL_CERT $ETCDCTL_KEY";
        let script = format!("PATH=/bin; {}; echo \"{variables}\"", export_line(&cluster));
        let output = subprocess::output(Command::new("sh").args(["-c", &script])).unwrap();
        assert_eq!(
            output.trim_end().replace(directory.path().to_str().unwrap(), "/c"),
            "/c:/bin https://127.0.0.1:2379,https://127.0.0.1:2389 \
             /c/tls/ca.pem /c/tls/client.pem /c/tls/client-key.pem"
        );
    }
}
