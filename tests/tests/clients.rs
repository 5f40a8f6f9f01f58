//! Client libraries in five languages do the same jobs on this server and on etcd, and get the same results.

mod comparison;
mod failover;
mod login;
mod watch;

/// A module with a test for each job that all libraries have, and for each further one.
macro_rules! library {
    ($module:ident, $library:ident, $($file:ident::$further:ident),*) => {
        mod $module {
            library!(
                @tests $library,
                watch::a_watch_resumes_after_a_cut,
                watch::a_watch_resumes_after_a_restart,
                watch::a_watch_gets_each_event_of_a_burst,
                failover::a_lease_outlasts_failovers,
                failover::a_lock_outlasts_failovers,
                login::a_user_is_refused_alike,
                $($file::$further),*
            );
        }
    };
    (@tests $library:ident, $($file:ident::$job:ident),*) => {$(
        #[test]
        fn $job() {
            super::$file::$job(etcd_tests::drivers::Library::$library);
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
