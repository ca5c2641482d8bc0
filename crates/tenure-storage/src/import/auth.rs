//! The users and roles of an export, and whether the new cluster requires a login.

use std::collections::BTreeMap;

use tenure_state::applied::{AuthSettings, Role, User};
use tenure_state::auth::ROOT;

use super::{Gaps, ImportError, Numbered};
use crate::export_format::ClusterLine;

pub(super) struct Rows {
    pub settings: AuthSettings,
    pub users: Vec<User>,
    pub roles: Vec<Role>,
    pub need_password: Vec<String>,
}

pub(super) fn rows(
    mut users: BTreeMap<String, Numbered<(User, bool)>>,
    roles: BTreeMap<String, Numbered<Role>>,
    (cluster_line, cluster): Numbered<ClusterLine>,
    gaps: &mut Gaps,
) -> Result<Rows, ImportError> {
    let has_root = users.get(ROOT).is_some_and(|(_, (user, _))| user.is_root());
    // In doubt, the data stays protected. Authentication needs root, but an incomplete export may have lost this user.
    let may_have_lost_root = gaps.are_allowed && !(users.is_empty() && roles.is_empty());
    let enabled = cluster.auth_enabled.unwrap_or(has_root || may_have_lost_root);
    if enabled && !has_root {
        let cause = "authentication needs the user root with the role root, which is missing".to_owned();
        gaps.add(cluster_line, cause, "it is added")?;
        let root = User { id: 0, name: ROOT.to_owned(), password: None, roles: [ROOT.to_owned()].into() };
        users.insert(ROOT.to_owned(), (cluster_line, (root, true)));
    }

    let mut need_password = Vec::new();
    for (name, (line, (user, had_password))) in &mut users {
        let exists = |role: &String| role == ROOT || roles.contains_key(role);
        for role in user.roles.iter().filter(|role| !exists(role)) {
            gaps.add(*line, format!("role {role} of user {name} is missing"), "the user loses the role")?;
        }
        user.roles.retain(exists);
        need_password.extend(had_password.then(|| name.clone()));
    }

    // Each user and role has the auth revision that created it as its ID.
    let mut revision = AuthSettings::default().revision;
    let mut next_id = || {
        revision += 1;
        revision
    };
    let users = users.into_values().map(|(_, (user, _))| User { id: next_id(), ..user }).collect();
    let roles = roles.into_values().map(|(_, role)| Role { id: next_id(), ..role }).collect();
    let settings = AuthSettings { enabled, revision: revision.max(cluster.auth_revision) };
    Ok(Rows { settings, users, roles, need_password })
}
