//! Lists, creates and deletes SCRAM users.

use crate::call::Call;
use crate::error::{ApiError, Doing};
use crate::reply::{Outcome, Reply};
use operations::names::SCRAM_MECHANISMS;
use serde_json::{Value, json};
use vltava_client::ErrorCode;

pub async fn list(call: &Call) -> Outcome {
    let is_wanted = call.params.search()?;
    let users: Vec<_> =
        call.client().users().await.doing("listing users")?.into_iter().filter(|(user, _)| is_wanted(user)).collect();
    let rows = call.params.page(&users)?.iter();
    let rows = rows.map(|(user, mechanisms)| json!({ "user": user.as_str(), "mechanisms": mechanisms.keys().map(|name| name.as_str()).collect::<Value>() }));
    Ok(Reply::Json(json!({ "total": users.len(), "users": rows.collect::<Value>() })))
}

/// Replacing a password locks out the clients that use the old one, so it needs confirmation.
pub async fn set_password(call: &Call) -> Outcome {
    let (user, password) = (call.params.text("user")?, call.params.text("password")?);
    if call.params.confirm(user).is_err() && call.client().users().await.doing("listing users")?.contains_key(user) {
        return Err(ApiError::conflict(format!("user `{user}` exists; replacing the password needs `confirm`")));
    }
    for mechanism in SCRAM_MECHANISMS {
        call.client()
            .set_password(user, mechanism, password, None)
            .await
            .doing(format!("setting the password of user `{user}`"))?;
    }
    Ok(Reply::Json(json!({ "user": user })))
}

pub async fn delete(call: &Call) -> Outcome {
    let user = call.params.text("user")?;
    call.params.confirm(user)?;
    let mut removed = Vec::new();
    for mechanism in SCRAM_MECHANISMS {
        match call.client().remove_password(user, mechanism).await {
            Err(error) if error.code() == Some(ErrorCode::RESOURCE_NOT_FOUND) => {}
            result => removed.push(result.map(|()| mechanism).doing(format!("deleting user `{user}`"))?),
        }
    }
    if removed.is_empty() {
        return Err(ApiError::missing(format!("user `{user}` has no SCRAM credential")));
    }
    Ok(Reply::Json(json!({ "user": user, "mechanisms": removed })))
}
