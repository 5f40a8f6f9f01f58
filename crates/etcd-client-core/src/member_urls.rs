//! Chooses the client URLs that lead to one member.

use etcd_proto::etcdserverpb::Member;

/// Drops the client URLs that several members advertise, such as that of a Service, since any of them may answer
/// there. A member that has no other URL keeps them.
pub fn without_shared(mut members: Vec<Member>) -> Vec<Member> {
    let advertised = Vec::from_iter(members.iter().map(|member| member.client_urls.clone()));
    let is_own = |url: &String| advertised.iter().filter(|urls| urls.contains(url)).count() == 1;
    for member in &mut members {
        if member.client_urls.iter().any(is_own) {
            member.client_urls.retain(is_own);
        }
    }
    members
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shared_url_is_kept_only_by_a_member_without_another() {
        let members = ["a service", "service b c", "service", ""].map(|urls| Member {
            client_urls: urls.split_whitespace().map(str::to_owned).collect(),
            ..Member::default()
        });
        let kept = without_shared(members.into()).into_iter().map(|it| it.client_urls.join(" "));
        assert_eq!(Vec::from_iter(kept), ["a", "b c", "service", ""]);
    }
}
