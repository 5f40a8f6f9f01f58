//! What this project's etcdctl does beyond etcd's, and how it handles failing members.

use super::shell::{Shell, script};
use etcd_tests::{Cluster, ClusterConfig, Etcdctl};

/// Runs a script, in which every command must succeed. `$URL0` and `$PID0` are the leader's.
fn check(name: &str, config: &ClusterConfig) {
    let cluster = Cluster::start(&config.clone());
    let mut members: Vec<_> = cluster.members.iter().collect();
    members.rotate_left(cluster.leader());
    let urls: Vec<_> = members.iter().map(|member| member.client_url.as_str()).collect();
    let shell = Shell::new(&Etcdctl::ours(), &urls.join(","));
    let mut command = shell.command(&format!("scenario; {}", script(name)));
    for (number, member) in members.iter().enumerate() {
        command.env(format!("URL{number}"), &member.client_url);
        command.env(format!("PEER{number}"), &member.peer_url);
        command.env(format!("PID{number}"), member.process().id().to_string());
    }
    if let Some(files) = &cluster.certificates {
        command.env("TLS_URL", &members[0].advertised_url);
        command.envs([("CA", &files.ca), ("CERT", &files.client), ("KEY", &files.client_key)]);
    }
    let output = command.output().expect("bash runs");
    let text = [output.stdout, output.stderr].concat();
    assert!(
        output.status.success(),
        "{name}.sh: {}\n{}",
        output.status,
        String::from_utf8_lossy(&text)
    );
}

#[test]
fn a_stream_of_many_chunks_prints_like_one_response() {
    check("stream", &ClusterConfig::loopback(1));
}

#[test]
fn a_terminal_gets_progress_bars_and_no_passwords() {
    check("terminal", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn clients_counts_each_user_and_names_a_silent_member() {
    check("clients", &ClusterConfig::loopback(3).flag("--bcrypt-cost=4"));
}

#[test]
fn the_list_of_a_lock_shows_its_queue_and_the_authors_that_the_caller_may_see() {
    check("lock_list", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn top_shows_members_requests_and_prefixes() {
    check("top", &ClusterConfig::loopback(1));
}

#[test]
fn du_draws_the_levels_that_a_user_may_read() {
    check("du", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn ls_lists_one_level_and_tables_fit() {
    check("ls", &ClusterConfig::loopback(1));
}

#[test]
fn a_context_replaces_the_variables_and_flags_override_it() {
    check("contexts", &ClusterConfig::loopback(1).client_tls().flag("--bcrypt-cost=4"));
}

#[test]
fn completion_offers_what_the_cluster_has() {
    check("completion", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn a_members_name_stands_for_its_id() {
    check("member_names", &ClusterConfig::loopback(3));
}

#[test]
fn commands_survive_a_hung_and_a_dead_member() {
    // The leader must not change by itself on a busy machine.
    check("failover", &ClusterConfig::loopback(3).flag("--election-timeout=10000"));
}

#[test]
fn input_that_crashes_the_go_program_works_or_is_an_error() {
    check("differences", &ClusterConfig::loopback(1));
}

#[test]
fn check_perf_reports_and_leaves_no_keys() {
    check("check", &ClusterConfig::loopback(1));
}

#[test]
fn a_failed_connection_names_its_likely_cause() {
    check("diagnosis", &ClusterConfig::loopback(1).client_tls());
}

#[test]
fn nothing_is_lost_or_overwritten_silently() {
    check("silent_harm", &ClusterConfig::loopback(1));
}

#[test]
fn input_is_taken_whole_or_refused_and_no_secret_is_logged() {
    check("whole_input", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn a_lost_lease_or_lock_is_a_failure_with_its_real_cause() {
    check("lost_lease", &ClusterConfig::loopback(1));
}

#[test]
fn the_snapshot_job_keeps_the_file_with_the_highest_revision() {
    check("snapshot_job", &ClusterConfig::loopback(1));
}

#[test]
fn tenant_apply_sets_what_a_file_names_and_tenant_list_shows_it() {
    check("tenants", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn tenant_apply_changes_nothing_while_it_has_doubts() {
    check("tenant_doubts", &ClusterConfig::loopback(1).flag("--unsafe-no-fsync"));
}

#[test]
fn tenant_applies_at_once_lose_neither_limits_nor_permissions() {
    check("tenant_conflicts", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn tenant_delete_takes_nothing_of_another_tenant() {
    check("tenant_delete", &ClusterConfig::loopback(1).flag("--unsafe-no-fsync"));
}

#[test]
fn auth_setup_gives_an_application_exactly_its_prefixes() {
    check("auth_setup", &ClusterConfig::loopback(1).client_tls().flag("--bcrypt-cost=4"));
}

/// One member that can host keyspaces.
fn host_of_keyspaces() -> ClusterConfig {
    etcd_tests::keyspaces::FLAGS.into_iter().fold(ClusterConfig::loopback(1), ClusterConfig::flag)
}

#[test]
fn tenant_apply_gives_keyspaces_and_takes_them_only_with_force() {
    check("keyspaces", &host_of_keyspaces());
}

#[test]
fn auth_setup_gives_keyspaces_and_never_takes_one() {
    check("auth_setup_keyspaces", &host_of_keyspaces().client_tls());
}

#[test]
fn import_writes_only_what_it_has_shown_of_an_export() {
    check("export", &ClusterConfig::loopback(1).flag("--max-txn-ops=3").flag("--bcrypt-cost=4"));
}

#[test]
fn import_reads_what_people_have_and_doubts_their_slips() {
    check("import_slips", &ClusterConfig::loopback(1));
}

#[test]
fn a_password_file_has_one_password_for_all_commands() {
    check("passwords", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn kube_shows_objects_and_their_changes_under_kubectls_names() {
    check("kube", &ClusterConfig::loopback(1));
}

#[test]
fn undo_and_import_do_kubernetes_no_harm() {
    check("undo_objects", &ClusterConfig::loopback(1));
}

#[test]
fn kube_undo_brings_back_a_deletion_or_the_changes_of_one_manager() {
    check("kube_undo", &ClusterConfig::loopback(1));
}

#[test]
fn kube_undo_finishes_an_interrupted_run_and_refuses_slips() {
    check("kube_undo_slips", &ClusterConfig::loopback(1).flag("--bcrypt-cost=4"));
}

#[test]
fn history_shows_who_changed_what_and_where_it_ends() {
    check("history", &ClusterConfig::loopback(1).client_tls().flag("--bcrypt-cost=4"));
}

#[test]
fn undo_writes_only_what_it_has_shown() {
    check("undo", &ClusterConfig::loopback(1).flag("--max-txn-ops=3"));
}
