//! The steps of routines, as an operator takes them on etcd.

use std::thread::sleep;
use std::time::Duration;

use etcd_proto::etcdserverpb as pb;

use super::hosts::{Hosts, Tls};
use crate::wait::Stopwatch;
use crate::{Client, Etcdutl, Failure};

const CALL_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The numbers are those of hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    /// Starts the initial members.
    Found,
    Restart(usize),
    RestartAll,
    /// Restarts a member with a new name and address, while the cluster has its old URL.
    Move(usize),
    /// Stores a member's URL through that member, as Talos does.
    UpdateUrl(usize),
    /// Stores an `https` URL for a member that keeps running.
    UseHttps(usize),
    /// Restarts a member with these certificates.
    SetTls(usize, Tls),
    /// Adds a voter, and starts it without data.
    Add(usize),
    Remove(usize),
    /// Saves a snapshot, and restores all members from it with etcd's own etcdutl.
    Restore,
    ForceNewCluster(usize),
}

impl Step {
    /// A call that fails is repeated for `patience`.
    pub(super) fn take(self, hosts: &mut Hosts, patience: Duration) -> Result<(), Failure> {
        use Step::*;
        let running = hosts.running();
        match self {
            Restart(it) | Move(it) | UpdateUrl(it) | UseHttps(it) | SetTls(it, _)
                if !running.contains(&it) => {}
            Found => {
                let members = hosts.all.iter().take_while(|host| host.is_member).count();
                (0..members).for_each(|it| hosts.start(it, &[]));
            }
            Restart(it) => restart(hosts, &[it], |_| ()),
            RestartAll => restart(hosts, &running, |_| ()),
            Move(it) => restart(hosts, &[it], |hosts| {
                hosts.all[it].name = format!("moved{it}.test");
                hosts.change_address(it);
            }),
            SetTls(it, tls) => restart(hosts, &[it], |hosts| hosts.all[it].tls = Some(tls)),
            UpdateUrl(it) | UseHttps(it) => {
                if self == UseHttps(it) {
                    hosts.all[it].tls = Some(Tls::OldCa);
                }
                call(hosts, &[it], patience, |client| {
                    let id = client.status()?.header.unwrap_or_default().member_id;
                    match listed(client, hosts, it)? {
                        Some(_) => Ok(()),
                        None => client.update_member(id, &hosts.all[it].peer_url()).map(drop),
                    }
                })?;
            }
            Add(it) => {
                call(hosts, &running, patience, |client| match listed(client, hosts, it)? {
                    Some(_) => Ok(()),
                    None => client.add_member(&hosts.all[it].peer_url()).map(drop),
                })?;
                hosts.all[it].is_member = true;
                if hosts.has_stale_dns {
                    hosts.change_address(it);
                }
                hosts.start(it, &["--initial-cluster-state=existing"]);
            }
            Remove(it) => {
                let others = Vec::from_iter(running.into_iter().filter(|other| *other != it));
                call(hosts, &others, patience, |client| match listed(client, hosts, it)? {
                    Some(member) => client.remove_member(member.id).map(drop),
                    None => Ok(()),
                })?;
                retire(hosts, it);
            }
            Restore => restore(hosts, patience)?,
            ForceNewCluster(it) => {
                (0..hosts.all.len()).filter(|other| *other != it).for_each(|it| retire(hosts, it));
                hosts.all[it].member.kill();
                hosts.start(it, &["--force-new-cluster"]);
            }
        }
        Ok(())
    }
}

fn restart(hosts: &mut Hosts, indexes: &[usize], meanwhile: impl FnOnce(&mut Hosts)) {
    hosts.stop(indexes);
    meanwhile(hosts);
    // If all names were stale, no member would reach another one.
    if let [first, _, ..] = indexes {
        let stale = hosts.has_stale_dns.then_some(*first);
        hosts.update_dns();
        stale.into_iter().for_each(|it| hosts.change_address(it));
    }
    indexes.iter().for_each(|it| hosts.start(*it, &[]));
}

fn retire(hosts: &mut Hosts, index: usize) {
    let host = &mut hosts.all[index];
    host.member.kill();
    host.member.delete_data();
    host.is_member = false;
}

fn restore(hosts: &mut Hosts, patience: Duration) -> Result<(), Failure> {
    let (running, file) = (hosts.running(), hosts.home.join("snapshot.db"));
    call(hosts, &running, patience, |client| client.save_snapshot(&file))?;
    restart(hosts, &running, |hosts| {
        for &it in &running {
            hosts.all[it].member.delete_data();
            let (file, flags) = (file.to_string_lossy(), hosts.bootstrap_flags(it));
            let mut words = vec!["snapshot", "restore", &file];
            words.extend(flags.iter().map(String::as_str));
            Etcdutl::newest().succeed(&words);
        }
    });
    Ok(())
}

/// The member that has a host's peer URL. It shows whether a failed call has taken effect.
fn listed(client: &Client, hosts: &Hosts, index: usize) -> Result<Option<pb::Member>, Failure> {
    let url = hosts.all[index].peer_url();
    Ok(client.members()?.members.into_iter().find(|it| it.peer_urls.contains(&url)))
}

/// Makes a call at these members in turn, until it succeeds.
fn call(
    hosts: &Hosts,
    at: &[usize],
    patience: Duration,
    call: impl Fn(&Client) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let stopwatch = Stopwatch::start();
    for index in at.iter().cycle() {
        match call(&hosts.all[*index].member.client().with_deadline(CALL_TIMEOUT)) {
            Err(_) if stopwatch.running_time() < patience => sleep(RETRY_PAUSE),
            result => return result,
        }
    }
    Err(Failure::from(&tonic::Status::unavailable("no member runs")))
}
