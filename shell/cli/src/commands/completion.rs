//! `vltava completion`: generates shell completion scripts, which also look up topic and group names.

use clap::{Args, ValueEnum};
use clap_complete::Shell;
use regex_lite::Regex;
use terminal::error::CliError;
use terminal::output::write_out;
use terminal::session::{Connection, Session};

/// Print a shell completion script.
#[derive(Debug, Args)]
#[command(
    after_help = "Topic and group names come from VLTAVA_BOOTSTRAP or the current profile. To enable completion in bash:
  source <(vltava completion bash)

Examples:
  vltava completion bash
  vltava completion zsh"
)]
pub struct Completion {
    /// The shell to generate the script for
    #[arg(required_unless_present = "names")]
    shell: Option<Shell>,
    /// List names for a completion script
    #[arg(long, hide = true, value_name = "KIND")]
    names: Option<Names>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Names {
    Topics,
    Groups,
}

/// Adds topic and group names to what the generated function completes.
const BASH: &str = r#"
_vltava_or_names() {
    local kind word="${COMP_WORDS[COMP_CWORD]}" before=" ${COMP_WORDS[*]:1:COMP_CWORD-1} "
    _vltava "$@"
    case "$before" in
        *" --group "|*" -G "|*" group "?*) kind=groups ;;
        *" --topic "|*" topic "?*|*" produce "*|*" consume "*) kind=topics ;;
        *) return ;;
    esac
    [[ $word == -* ]] || COMPREPLY+=($(compgen -W "$(vltava completion --names "$kind" 2>/dev/null)" -- "$word"))
}
complete -F _vltava_or_names -o bashdefault -o default vltava
"#;

const ZSH: &str = r#"
_vltava_topics() { compadd -- ${(f)"$(vltava completion --names topics 2>/dev/null)"} }
_vltava_groups() { compadd -- ${(f)"$(vltava completion --names groups 2>/dev/null)"} }
"#;

const FISH: &str = r#"
complete -c vltava -n "__fish_seen_subcommand_from topic produce consume perf" -f -a "(vltava completion --names topics 2>/dev/null)"
complete -c vltava -n "__fish_seen_subcommand_from group" -f -a "(vltava completion --names groups 2>/dev/null)"
"#;

impl Completion {
    pub fn run(self, command: &mut clap::Command) -> Result<(), CliError> {
        if let Some(kind) = self.names {
            // Completion must not print errors.
            let quick = Connection { timeout: Some(1), ..Connection::default() };
            return quick.run(async |session| names(session, kind).await).or(Ok(()));
        }
        let Some(shell) = self.shell else { return Ok(()) };
        let mut script = Vec::new();
        clap_complete::generate(shell, command, "vltava", &mut script);
        write_out(with_names(shell, String::from_utf8_lossy(&script).into_owned()))
    }
}

fn with_names(shell: Shell, script: String) -> String {
    match shell {
        Shell::Bash => script + BASH,
        Shell::Fish => script + FISH,
        Shell::Zsh => {
            let wanted = |script: String, (names, function): (&str, &str)| {
                let argument =
                    Regex::new(&format!("(:(?:{names})(?: -- .*)?):_default'")).expect("the pattern is valid");
                argument.replace_all(&script, format!("${{1}}:{function}'")).into_owned()
            };
            let topics = ("topic|topics|TOPIC|scopes", "_vltava_topics");
            let groups = ("group|groups|GROUP", "_vltava_groups");
            let script = [topics, groups].into_iter().fold(script, wanted);
            // The first line, `#compdef`, must stay first.
            script.replacen('\n', &format!("\n{ZSH}"), 1)
        }
        _ => script,
    }
}

async fn names(session: &Session, kind: Names) -> Result<(), CliError> {
    let names: Vec<String> = match kind {
        Names::Topics => {
            let known = session.request("listing topics", session.client.overview()).await?;
            known.topics.iter().filter(|topic| !topic.is_internal).map(|topic| topic.name.to_string()).collect()
        }
        Names::Groups => {
            let known = session.request("listing groups", session.client.groups()).await?;
            known.into_iter().map(|group| group.id).collect()
        }
    };
    write_out(names.join("\n") + "\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zsh_script_completes_topic_and_group_names() {
        let script = with_names(Shell::Zsh, "#compdef vltava\n'*::topics:_default' \\\n':group:_default'\n".to_owned());
        assert!(script.starts_with("#compdef vltava\n\n_vltava_topics()"), "{script}");
        assert!(script.ends_with("'*::topics:_vltava_topics' \\\n':group:_vltava_groups'\n"), "{script}");
    }
}
