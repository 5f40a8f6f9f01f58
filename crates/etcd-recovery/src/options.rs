//! The choices of a recovery, and their flags.

/// What the operator or the first host has chosen. The plan chooses the rest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Options {
    /// `--timeline`
    pub timeline: Option<String>,
    /// `--to-index`
    pub to_index: Option<u64>,
    /// `--to-revision`. A snapshot must have this revision.
    pub to_revision: Option<i64>,
    /// `--to-time`, as it was given.
    pub to_time: Option<String>,
    /// `--users-index`: the entry after which the users are taken. A snapshot must end there.
    pub users_index: Option<u64>,
    /// `--bump-revision`: what is added to the revision. Zero keeps revisions and lease ids.
    pub bump: Option<u64>,
    /// `--initial-cluster-token`. A member's restore without one decides for all hosts.
    pub token: Option<String>,
    /// `--initial-cluster`
    pub initial_cluster: Option<String>,
    /// `--accept-doubtful`
    pub accepts_doubtful: bool,
    /// `--accept-second-cluster`
    pub accepts_second_cluster: bool,
    /// `--old-users`
    pub wants_old_users: bool,
}

impl Options {
    /// The flags of `etcdutl` that give these options.
    pub fn flags(&self) -> Vec<String> {
        let flags = [
            self.timeline.as_ref().map(|it| format!("--timeline={it}")),
            self.to_index.map(|it| format!("--to-index={it}")),
            self.to_revision.map(|it| format!("--to-revision={it}")),
            self.to_time.as_ref().map(|it| format!("--to-time={it}")),
            self.users_index.map(|it| format!("--users-index={it}")),
            self.bump.map(|it| format!("--bump-revision={it}")),
            self.token.as_ref().map(|it| format!("--initial-cluster-token={it}")),
            self.initial_cluster.as_ref().map(|it| format!("--initial-cluster={it}")),
            self.accepts_doubtful.then(|| "--accept-doubtful".to_owned()),
            self.accepts_second_cluster.then(|| "--accept-second-cluster".to_owned()),
            self.wants_old_users.then(|| "--old-users".to_owned()),
        ];
        flags.into_iter().flatten().collect()
    }

    /// The options of another restore of the same state, which chooses its own users, bump and token.
    #[must_use]
    pub fn for_new_restore(&self) -> Options {
        Options { users_index: None, bump: None, token: None, ..self.clone() }
    }

    /// Whether they mean the same state of a backup on each host, whenever it reads that.
    pub fn names_one_state(&self) -> bool {
        self.timeline.is_some() && (self.to_index.is_some() || self.to_revision.is_some())
    }
}
