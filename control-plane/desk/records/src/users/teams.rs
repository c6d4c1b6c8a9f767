//! The list of teams.

use anyhow::Result;
use desk_platform::access::teams::{fits, load_steps};
use desk_platform::access::users::{Rights, User};
use desk_platform::http::{Api, Context, Empty, List, NoParams};
use desk_platform::ids::UserId;
use desk_platform::roles::Scope;
use schemars::JsonSchema;
use serde::Serialize;

pub(super) fn routes(api: &mut Api) {
    api.route(
        "GET /v1/teams",
        Scope::Supervise,
        "List the agents whose skills fit each queue",
        list,
    );
}

#[derive(Serialize, JsonSchema)]
struct Team {
    queue: String,
    /// The queue has a step without skills, or no steps.
    has_everybody: bool,
    members: Vec<TeamMember>,
}

#[derive(Serialize, JsonSchema)]
struct TeamMember {
    id: UserId,
    is_confined: bool,
}

async fn list(cx: Context, _: NoParams, _: Empty) -> Result<List<Team>> {
    let mut db = cx.store.read().await?;
    let users = User::all(&mut db).await?;
    let teams = load_steps(&mut db).await?.into_iter().map(|(queue, steps)| {
        let members = users.iter().filter(|it| it.rights.is_agent() && fits(&it.rights, &steps));
        let members =
            members.map(|it| TeamMember { id: it.id.clone(), is_confined: it.is_confined });
        Team { queue, has_everybody: fits(&Rights::default(), &steps), members: members.collect() }
    });
    Ok(Vec::from_iter(teams).into())
}
