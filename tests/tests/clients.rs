//! Client libraries in five languages do the same jobs on this server and on etcd, and get the same results.
//! They also get those results in a keyspace, alone and beside a busy neighbour.

mod neighbour;
mod comparison;
mod failover;
mod login;
mod watch;

/// A module with a test for each job that all libraries have, and for each further one. Two modules
/// in it repeat the jobs in a keyspace, where no key is forbidden.
macro_rules! library {
    ($module:ident, $library:ident, $($file:ident::$further:ident),*) => {
        mod $module {
            library!(@jobs $library, WholeCluster, login::a_user_is_refused_alike, $($file::$further),*);

            mod in_a_keyspace {
                library!(@jobs $library, Keyspace, $($file::$further),*);
            }

            mod beside_a_neighbour {
                library!(@jobs $library, BesideNeighbour, $($file::$further),*);
            }
        }
    };
    (@jobs $library:ident, $hosting:ident, $($file:ident::$further:ident),*) => {
        library!(
            @tests $library, $hosting,
            watch::a_watch_resumes_after_a_cut,
            watch::a_watch_resumes_after_a_restart,
            watch::a_watch_gets_each_event_of_a_burst,
            failover::a_lease_outlasts_failovers,
            failover::a_lock_outlasts_failovers,
            $($file::$further),*
        );
    };
    (@tests $library:ident, $hosting:ident, $($file:ident::$job:ident),*) => {$(
        #[test]
        fn $job() {
            use crate::clients::comparison::{Case, Hosting};
            let library = etcd_tests::drivers::Library::$library;
            crate::clients::$file::$job(Case { library, hosting: Hosting::$hosting });
        }
    )*};
}

/// The same for a library that has all jobs.
macro_rules! whole_library {
    ($module:ident, $library:ident) => {
        library!(
            $module,
            $library,
            watch::a_watch_gets_large_previous_values,
            failover::an_election_outlasts_failovers,
            failover::an_observer_waits_for_a_first_leader,
            login::a_user_logs_in_over_mutual_tls
        );
    };
}

whole_library!(node, Node);
whole_library!(jetcd, Jetcd);
whole_library!(eetcd, Eetcd);
whole_library!(go, Go);
library!(aetcd, Aetcd, watch::a_watch_gets_large_previous_values);
library!(patroni, Patroni, login::a_user_logs_in_over_mutual_tls);
