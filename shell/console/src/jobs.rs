//! Long operations that continue after their request: reassignments, and sending dead letters back.

use crate::call::Call;
use crate::error::ApiError;
use crate::host_acls;
use crate::options::LocalFuture;
use crate::report::Report;
use operations::session::Progress;
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

const RUNNING_MAX: usize = 4;
/// Finished jobs are kept so that their result can be read.
const KEPT_MAX: usize = 32;

#[derive(Default)]
pub struct Jobs {
    all: RefCell<Vec<Rc<Job>>>,
    last_id: Cell<i64>,
}

pub struct Job {
    pub id: i64,
    /// Only one job runs for each subject.
    pub subject: String,
    title: String,
    owner: Option<String>,
    pub report: Report,
    result: RefCell<Option<Result<String, ApiError>>>,
}

impl Jobs {
    /// Runs `work` as the caller. It returns a summary for the user.
    pub fn start(
        &self,
        call: &Call,
        subject: String,
        title: String,
        work: impl FnOnce(Call) -> LocalFuture<'static, Result<String, ApiError>>,
    ) -> Result<Value, ApiError> {
        let mut all = self.all.borrow_mut();
        if all.iter().any(|job| job.is_running() && job.subject == subject) {
            return Err(ApiError::conflict(format!(
                "a job for `{subject}` is already running in this console: wait for it, or stop it"
            )));
        }
        if all.iter().filter(|job| job.is_running()).count() >= RUNNING_MAX {
            return Err(ApiError::busy(format!("the console is already running {RUNNING_MAX} jobs: wait for one")));
        }
        if let Some(oldest) = all.iter().position(|job| !job.is_running()).filter(|_| all.len() >= KEPT_MAX) {
            all.remove(oldest);
        }
        self.last_id.set(self.last_id.get() + 1);
        let (owner, report) = (call.session.owner(), call.report.clone());
        let job = Rc::new(Job { id: self.last_id.get(), subject, title, owner, report, result: RefCell::default() });
        all.push(job.clone());
        let (task, json) = (tokio::task::spawn_local(work(call.clone())), job.json());
        let watcher = tokio::task::spawn_local(stop_when_denied(call.clone()));
        tokio::task::spawn_local(async move {
            let result =
                task.await.unwrap_or_else(|error| Err(ApiError::unavailable(format!("the job failed: {error}"))));
            watcher.abort();
            job.result.replace(Some(result));
        });
        Ok(json)
    }

    /// The caller's jobs, newest first. Those of other users could name topics that the caller may not see.
    pub fn of(&self, call: &Call) -> Vec<Rc<Job>> {
        self.all.borrow().iter().rev().filter(|job| job.owner == call.session.owner()).cloned().collect()
    }

    /// Stops the running job for a subject, whoever started it.
    pub fn stop(&self, subject: &str) -> Option<Rc<Job>> {
        let job = self.all.borrow().iter().find(|job| job.is_running() && job.subject == subject).cloned()?;
        job.report.stop();
        Some(job)
    }
}

/// Stops the job as its user would, so that it ends between two steps.
async fn stop_when_denied(call: Call) {
    let error = host_acls::denial(&call).await;
    tracing::warn!("stopping a console job: {}", error.message);
    call.report.warn(&error.message);
    call.report.stop();
}

impl Job {
    pub fn is_running(&self) -> bool {
        self.result.borrow().is_none()
    }

    pub fn json(&self) -> Value {
        let (state, result) = match &*self.result.borrow() {
            None => ("running", None),
            Some(Ok(summary)) => ("done", Some(summary.clone())),
            Some(Err(error)) => {
                (if self.report.is_stopped() { "stopped" } else { "failed" }, Some(error.message.clone()))
            }
        };
        json!({
            "id": self.id, "subject": self.subject, "title": self.title, "state": state, "result": result,
            "progress": self.report.progress_json(), "warnings": self.report.warnings(),
        })
    }
}
