# The tests that `cargo xtask test` cannot run on every machine, or in its time. A name stands for all
# tests that begin with it. A test runs in the highest tier that lists it, and else in the base tier.
# Where a group's probe fails, the run leaves its tests out and says so. A group that is `only_slow`
# fetches no programs. Static programs cannot run the tests of a group that `preloads`.

- tier: base
  needs: programs that load a library of the test
  preloads: true
  tests:
    - "audit::lines_reach_the_file_while_its_sync_hangs"
    - "backup::careful_buckets::"
    - "backup::clocks::"
    - "backup::maintenance::a_wrong_clock_expires_nothing"
    - "backup::restores::one_command_restores_a_late_host"
    - "backup::targets::an_idle_cluster_is_told_from_a_backup_that_has_ended"
    - "disk::local_damage::a_delete_under_a_prefix_quota_reads_no_value"
    - "disk::local_damage::a_lost_value_fails_only_its_requests"
    - "disk::local_damage::a_member_with_a_bad_sector"
    - "disk::local_damage::damage_of_a_compacted_value"
    - "disk::local_damage::read_errors_that_pass"
    - "doctor::upkeep::a_sync_that_hangs"
    - "doctor::upkeep::the_one_wrong_clock"
    - "in_place::kills::"
    - "in_place::promises::series::"
    - "moving::as_root::no_slip_of_root"
    - "moving::directories::an_etcd_that_starts_amid_an_import"
    - "moving::exports::the_source_starts_and_is_exported_again"
    - "moving::guide::one_slip_in_each_procedure"
    - "moving::live::a_log_that_has_come_into_the_wal_dir"
    - "moving::live::the_same_command_lifts_the_fence"
    - "moving::rollback::a_rollback_to_the_wrong_version"
    - "moving::rollback::an_etcd_that_starts_in_the_last_step"
    - "moving::slips::"
    - "operations::outages::a_clock_that_jumps"
    - "operations::outages::a_sync_that_hangs"
    - "reads::reads_do_not_wait_for_stalled_disks"
    - "simulation::"
    - "slowness::stalled_disk::"
    - "torture::"

- tier: base
  needs: x86-64, a compiler of C23 such as GCC 16, and programs that may run without random addresses
  probe: test "$(uname -m)" = x86_64 && cc -std=c23 -fsyntax-only tests/simulation/world.h && setarch -R true
  tests:
    - "simulation::"

- tier: base
  needs: access to /dev/fuse
  probe: test -w /dev/fuse
  tests:
    - "disk::failing"
    - "disk::plain_file_system::"
    - "slowness::slow_syncs::"
    - "slowness::beyond_timeouts::slow_syncs"

- tier: base
  needs: an overlay on /etc
  probe: test -w /etc
  tests:
    - "dns::"

- tier: base
  needs: IPv6
  probe: grep -qx 0 /proc/sys/net/ipv6/conf/default/disable_ipv6
  tests:
    - "dns::peers::a_peer_url_may_have_an_ipv6_zone"
    - "dns::peers::a_peer_is_reached_by_ipv4_while_ipv6_is_dropped"

- tier: base
  needs: seccomp filters
  probe: grep -q ^Seccomp /proc/self/status
  tests:
    - "hosts::the_ipv6_wildcard_"

- tier: base
  needs: a hard limit of 11,000 open files
  probe: ulimit -Sn 11000
  tests:
    - "tls::stalled_handshakes::"
    - "etcd-transport::handshake_limits::thousands_"

- tier: base
  needs: Debian's dpkg
  probe: command -v dpkg-deb
  tests:
    - "moving::debian::"

- tier: extended
  needs: more than three seconds of a processor, or twelve in all
  only_slow: true
  tests:
    - "backup::careful_buckets::a_new_leader_uploads"
    - "backup::careful_buckets::through_several_retentions"
    - "backup::damage::damage_that_a_merge_meets"
    - "backup::reports::a_lag_outlasts_the_leader_and_followers_check_the_bucket"
    - "copies::rehearsal::a_rehearsal"
    - "disk::full::a_rocksdb_compaction_waits_for_free_space"
    - "doctor::availability::a_healthy_cluster_under_load_has_no_finding"
    - "doctor::sources::"
    - "durability::a_member_partitioned_beyond_log_retention_catches_up_by_snapshot"
    - "durability::an_installed_snapshot_survives_a_kill"
    - "etcdctl::export::a_million_keys"
    - "etcdctl::outages::a_certificates_user_outlasts_changes_of_other_users"
    - "etcdctl::outages::a_snapshot_of_a_member_without_a_quorum"
    - "etcdctl::scenarios::check_perf_reports_and_leaves_no_keys"
    - "foreign_peers::a_member_with_another_cluster_token_is_rejected_on_both_sides"
    - "foreign_peers::a_member_with_another_initial_cluster_is_rejected_on_both_sides"
    - "in_place::advice::a_comparison_leads_to_the_copy_"
    - "in_place::kills::"
    - "in_place::promises::one_snapshot_is_restored_"
    - "in_place::promises::series::known_case_"
    - "in_place::promises::the_archive_is_restored_"
    - "interrupted::rewrite::kills_during_compressions_and_compactions_lose_nothing_and_leave_no_file"
    - "interrupted::transaction::"
    - "leader_loss::a_leader_without_followers_accepts_proposals_only_until_it_steps_down"
    - "leader_loss::a_lone_follower_reports_timeouts_and_no_leader"
    - "lease_survival::leases_live_as_long_as_they_are_renewed_while_leaders_are_killed"
    - "leases::a_continuously_renewed_lease_survives_failovers"
    - "leases::a_new_leader_resets_a_lease_to_its_full_ttl"
    - "leases::spikes_of_latency_keep_no_lease_alive"
    - "overload::decoded_size::nested_txns_keep_a_member_within_its_limit_also_when_it_replays_them"
    - "overload::floods::"
    - "overload::response_memory::the_memory_of_a_range_does_not_grow_with_its_keys"
    - "proxies::silent_peers::a_hung_member_fails_keepalive_and_suspends_progress_requests"
    - "proxies::watches::a_watch_leaves_a_member_that_is_cut_off"
    - "reads::without_a_quorum_serializable_reads_succeed_and_linearizable_reads_time_out"
    - "reconfiguration::checksums::a_member_that_was_restored_with_another_value_lease_or_user_gets_the_data_of_the_others"
    - "reconfiguration::growth::a_cluster_grows_to_five_and_removes_its_leader_without_losing_a_write"
    - "reconfiguration::learners::a_learner_is_promoted_once_it_is_in_sync_whatever_happens_to_it_before"
    - "reconfiguration::lost_data::two_wiped_members_of_three_wait_for_a_forced_cluster"
    - "reconfiguration::promotion::a_distant_learner_counts_towards_the_quorum_as_soon_as_it_is_promoted"
    - "reconfiguration::replace::"
    - "reconfiguration::roles::a_later_leader_promotes_a_learner_that_was_added_for_it"
    - "slowness::beyond_timeouts::a_large_entry_crosses_a_thin_link"
    - "slowness::beyond_timeouts::long_round_trips_end_in_a_leader"
    - "slowness::beyond_timeouts::slow_syncs_let_a_lone_member_start"
    - "slowness::short_absence::a_follower_that_has_missed_a_small_part_of_a_large_state_needs_no_snapshot"
    - "slowness::short_absence::members_that_keep_up_keep_a_short_log_after_large_puts"
    - "slowness::slow_syncs::a_slow_sync_of_the_state_does_not_cost_the_leader_its_term"
    - "slowness::stalled_clients::range_streams_that_nobody_reads_hold_up_nobody_else"
    - "slowness::stalled_disk::a_leader_whose_disk_hangs_hands_over_while_its_followers_lag"
    - "spans::an_unreachable_collector_does_not_affect_requests"
    - "tls::rotation::certificates_keys_and_broken_files_fail_no_put"

- tier: extended
  needs: etcd, its tools or its Go client
  tests:
    - "auth_attacks::revoked_watch::"
    - "backup::plain_etcd::"
    - "backup::restores::etcd_starts_from_a_restored_snapshot"
    - "copies::terms::a_live_move_to_etcd"
    - "disk::damaged_files::a_lone_member_with_a_damaged_value_serves_as_many_keys_as_etcd"
    - "disk::failing::a_lone_member_that_cannot_read_a_value_serves_as_many_keys_as_etcd"
    - "disk::local_damage::a_lone_member_serves_as_many_keys_as_etcd_after_the_same_damage"
    - "disk::tight::a_random_life_fits_into_the_quota_and_the_disk_that_etcd_needs"
    - "dns::both_etcdctls_find_the_endpoints_of_a_domain"
    - "doctor::availability::a_member_that_is_down_is_found_here_and_in_etcd"
    - "doctor::upkeep::different_keys_are_found_where_no_running_checksum_covers_them"
    - "downgrade::"
    - "environment_file::three_members_start_from_the_environment_and_get_etcds_ids"
    - "etcdctl::export::with_etcd::"
    - "etcdctl::parity::"
    - "etcdctl::recorded::etcdctl_3_7::"
    - "follow::a_client_resumes_its_watch_on_the_new_cluster"
    - "follow::a_source_that_was_compacted_at_its_last_revision_is_verified"
    - "follow::three_members_are_followed_while_their_leader_is_killed"
    - "history::a_plain_etcd_gets_keys_back_from_its_snapshot"
    - "in_place::future_watchers::a_restore_by_etcds_own_code"
    - "in_place::restores::a_majority_of_etcd_3_4"
    - "interrupted::snapshot_install::"
    - "keyspaces::snapshots::etcd_"
    - "leases::etcdctl_manages_leases"
    - "lock_safety::locks_are_exclusive_and_abandoned_locks_expire"
    - "locks::etcdctl_holds_a_lock_for_a_command"
    - "moving::as_root::no_slip_of_root_locks_the_members_user_out"
    - "moving::directories::"
    - "moving::exports::"
    - "moving::guide::"
    - "moving::live::"
    - "moving::permissions::"
    - "moving::preflight::"
    - "moving::rollback::"
    - "moving::slips::"
    - "moving::under_load::"
    - "operations::single_member::urls_may_end_in_a_comment_and_give_etcds_member_id"
    - "keyspaces::state::etcd_denies_a_tenant"
    - "keyspaces::state::no_rollback_to_etcd"
    - "overload::honest_loads::"
    - "parity::"
    - "proxies::flags::the_help_has_exactly_etcds_flags"
    - "proxies::parity::a_write_revokes_the_key_that_etcds_proxy_has_leased"
    - "proxies::parity::both_proxies_serve_leased_keys_without_a_member_until_the_other_revokes_them"
    - "proxies::parity::etcdctl_prints_the_same_as_through_etcds_proxy"
    - "proxies::parity::proxies_of_both_kinds_list_each_other_until_one_dies"
    - "proxies::reads::large_messages_are_refused_and_streams_pass"
    - "proxies::tls::auto_tls_generates_a_certificate_in_the_data_directory"
    - "proxies::tls::each_side_has_its_own_certificates_and_the_proxy_is_no_user"
    - "proxies::users::a_member_checks_each_read_with_a_token_and_no_secret_is_logged"
    - "proxies::users::a_client_that_would_not_report_a_revoked_watcher_"
    - "proxies::users::a_watch_is_shared_only_by_one_token_and_ends_with_its_permission"
    - "quota::any_put_over_quota_raises_the_alarm_unless_its_token_is_invalid"
    - "quota::compaction_and_defragmentation_free_space_under_a_tiny_quota"
    - "reconfiguration::checksums::after_a_move_from_etcd"
    - "reconfiguration::roles::a_server_without_automatic_promotion_adds_nothing"
    - "restarts::"
    - "restore::"
    - "slowness::distant_members::"
    - "slowness::many_stalled_clients::"
    - "slowness::many_watchers::"
    - "slowness::slow_syncs::a_leader_is_elected_although_votes_are_synced_slowly"
    - "snapshot::"
    - "takeover::"
    - "tenants::leases::etcd_takes_a_snapshot"

- tier: extended
  needs: etcd, nftables and an overlay on /etc
  probe: test -w /etc && nft list ruleset
  tests:
    - "routines::"

- tier: extended
  needs: Go, with etcd's rules for certificates
  tests:
    - "tls::go_x509::"

- tier: extended
  needs: curl, openssl or promtool
  tests:
    - "backup::reports::losses_and_faults_of_the_bucket_are_reported_whoever_leads"
    - "backup::reports::one_member_s_slips_are_reported_whoever_leads"
    - "doctor::signals::alerts_"
    - "doctor::upkeep::a_certificate_near_its_end_is_renewed"
    - "etcdctl::scenarios::a_failed_connection_names_its_likely_cause"
    - "proxies::tls::the_listener_refuses_revoked_certificates_and_other_cipher_suites"
    - "tls::expiry::"
    - "tls::pem_forms::a_key_is_read_whatever_its_label"
    - "tls::pem_forms::an_encrypted_key_is_named_as_such"
    - "tls::rates::"
    - "etcdctl::scenarios::clients_counts_each_user_and_names_a_silent_member"
    - "tls::refusals::curl_learns_that_its_certificate_is_missing"
    - "tls::tools::"

- tier: extended
  needs: micromamba, which fetches an S3 server
  probe: command -v micromamba
  tests:
    - "backup::bucket::a_locked_and_shared_bucket_is_written_merged_without_bases_and_read_through_an_outage"
    - "backup::bucket::a_private_ca_is_trusted_and_slips_in_the_variables_are_named"
    - "backup::bucket::the_backup_outlasts_the_faults_of_its_bucket"
    - "backup::bucket::the_secret_key_can_be_in_a_file"

- tier: extended
  needs: root, to act as other users and lock memory
  probe: chown 1 /run
  tests:
    - "manual-check"
    - "deploy-check"
    - "moving::as_root::"
    - "moving::guards::a_wal_volume_of_another_user_is_refused"
    - "flags_effects::memory_mlock"

- tier: extended
  needs: root, to mount loop devices
  probe: chown 1 /run && test -w /dev/loop-control
  tests:
    - "torture::"
    - "hosts::as_root::"
    - "audit::the_line_of_an_acknowledged_put_survives_a_power_cut"
    - "durability::acknowledged_puts_survive_power_failures"
    - "etcd-tests::disks::volatile_disk::"

- tier: extended
  needs: micromamba on x86-64, root, and a kernel that can run a Kubernetes node (tests/deploy/node/probe.sh says what it lacks)
  probe: command -v micromamba && test "$(uname -m)" = x86_64 && bash tests/deploy/node/probe.sh
  tests:
    - "pods"

- tier: full
  needs: old releases of etcd or etcdctl
  tests:
    - "doctor::upkeep::an_upgrade_that_is_half_done"
    - "etcdctl::recorded::etcdctl_3_4::"
    - "moving::slips::from_etcd_3_4"
    - "moving::slips::from_etcd_3_5"
    - "moving::slips::from_etcd_3_6"
    - "moving::under_load::with_a_late_host_from_etcd_3_4"
    - "moving::under_load::with_a_late_host_from_etcd_3_5"
    - "moving::under_load::with_a_late_host_from_etcd_3_6"
    - "takeover::killed::a_member_of_etcd_3_5"
    - "takeover::killed::a_member_of_etcd_3_6"

- tier: full
  needs: qemu-user on x86-64
  probe: test "$(uname -m)" = x86_64 && command -v qemu-x86_64
  tests:
    - "processors::"

- tier: full
  needs: npm, which fetches Azurite
  probe: command -v npm
  tests:
    - "backup::bucket::an_archive_in_azure"

- tier: full
  needs: micromamba on x86-64, which fetches Node.js, Java, Python and Erlang
  probe: command -v micromamba && test "$(uname -m)" = x86_64
  tests:
    - "clients::"

- tier: full
  needs: minutes, to test only the checkers
  only_slow: true
  tests:
    - "parity::etcd_matches_itself"
    - "simulation::planted_defects_"
