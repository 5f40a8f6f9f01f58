//! Validates a configuration whose fields a program has set.

use figment::value::Value;
use serde_json::Value as Json;

use crate::config::ServerConfig;
use crate::error::Error;
use crate::flag::Flag;
use crate::load::derived_values::clear_replaced_defaults;
use crate::origin::Origin;
use crate::settings::{Assignment, Rules, Settings};
use crate::{checks, flag_table};

impl ServerConfig {
    /// Makes the checks of [`ServerConfig::load`] again, after fields were set. It leaves out the section `logging`.
    ///
    /// # Errors
    ///
    /// [`Error::Invalid`] with every problem. Each names the flag of its field.
    pub fn check(&self) -> Result<(), Error> {
        let logging = ServerConfig::default().logging;
        let mut fields = ServerConfig { logging, ..self.clone() }.fields();
        fields.extend(self.own_fields());
        let fields = Json::Object(fields);
        let assignments = flag_table::flags().map(|flag| {
            let field = fields.pointer(&format!("/{}", flag.key.replace('.', "/")));
            let value = field.and_then(|field| value_of(flag, field));
            Assignment { flag, value, origin: Origin::CommandLine }
        });
        // As in a YAML file, it makes no difference which values were given.
        let mut settings = Settings::new(vec![assignments.collect()], None, Rules::Document);
        for (name, time) in [
            ("heartbeat-interval", self.member.heartbeat_interval),
            ("election-timeout", self.member.election_timeout),
        ] {
            settings.replace(name, u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        }
        clear_replaced_defaults(&mut settings);
        let diagnostics = checks::run(&settings);
        if diagnostics.is_empty() { Ok(()) } else { Err(Error::Invalid(diagnostics)) }
    }
}

/// The value of a flag from its serialized field. `None` keeps the default.
fn value_of(flag: &Flag, field: &Json) -> Option<Value> {
    let text = match field {
        Json::Null => return None,
        Json::Array(items) => {
            return Some(items.iter().filter_map(Json::as_str).collect::<Vec<_>>().into());
        }
        Json::Object(gates) if flag.name == "feature-gates" => gates
            .iter()
            .map(|(name, is_on)| format!("{name}={is_on}"))
            .collect::<Vec<_>>()
            .join(","),
        Json::String(text) => text.clone(),
        other => other.to_string(),
    };
    flag.kind.parse(&text).ok()?
}
