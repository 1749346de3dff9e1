//! The system properties that Kafka's JVM would get from environment variables.

use crate::providers::Variables;

/// The variables with options for the JVM. Later ones override earlier ones.
const OPTIONS: [&str; 8] = [
    "JAVA_TOOL_OPTIONS",
    "JDK_JAVA_OPTIONS",
    "KAFKA_HEAP_OPTS",
    "KAFKA_JVM_PERFORMANCE_OPTS",
    "KAFKA_JMX_OPTS",
    "KAFKA_OPTS",
    "EXTRA_ARGS",
    "_JAVA_OPTIONS",
];

/// The environment variables of this process. Variables that are not UTF-8 are skipped.
pub(crate) fn process_variables() -> Variables {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// The variable that has `-Dname=VALUE`, and that value.
pub(crate) fn property<'a>(
    variables: &'a Variables,
    name: &str,
) -> Option<(&'static str, &'a str)> {
    let prefix = format!("-D{name}=");
    OPTIONS.into_iter().rev().find_map(|variable| {
        let mut options = variables.get(variable)?.split_whitespace().rev();
        Some((variable, options.find_map(|option| option.strip_prefix(&prefix))?))
    })
}

/// Replaces each `${name}` with that property, as Java does in a JAAS file. Also returns whether
/// all of them are set. Those that are not set stay as they are.
pub(crate) fn expand(text: &str, variables: &Variables) -> (String, bool) {
    let (mut expanded, mut rest, mut is_complete) = (String::new(), text, true);
    while let Some((before, behind)) = rest.split_once("${")
        && let Some((name, after)) = behind.split_once('}')
    {
        let value = if name == "/" { Some(name) } else { property(variables, name).map(|it| it.1) };
        // Java does not expand `${{name}}`.
        is_complete &= value.is_some() || name.starts_with('{');
        expanded += before;
        expanded += value.unwrap_or(&rest[before.len()..rest.len() - after.len()]);
        rest = after;
    }
    (expanded + rest, is_complete)
}
