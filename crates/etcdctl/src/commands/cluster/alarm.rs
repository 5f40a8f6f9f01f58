//! The commands below `alarm`.

use etcd_cli::ParsedArgs;
use etcd_console::arguments::exactly;
use etcd_console::output::lines;
use etcd_console::settings::connect;
use etcd_console::{Command, MAINTENANCE, Result, run};
use etcd_proto::etcdserverpb::alarm_request::AlarmAction;
use etcd_proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmResponse};

pub(crate) const ALARM: Command = Command {
    name: "alarm",
    about: "Alarm related commands. Use `etcdctl alarm --help` to see subcommands",
    description: "Alarm related commands",
    group: MAINTENANCE,
    subcommands: &[DISARM, LIST],
    ..Command::EMPTY
};

const DISARM: Command = Command {
    name: "disarm",
    synopsis: "disarm [flags]",
    about: "Disarms all alarms",
    action: run!(disarm),
    ..Command::EMPTY
};

const LIST: Command = Command {
    name: "list",
    synopsis: "list [flags]",
    about: "Lists all alarms",
    action: run!(list),
    ..Command::EMPTY
};

async fn list(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "alarm list command accepts no arguments")?;
    let (client, printer) = connect(args).await?;
    let response = client.timed().call(AlarmRequest::default()).await?;
    printer.print(&response, lines(response.alarms.iter().map(describe)))
}

async fn disarm(args: &ParsedArgs) -> Result {
    let [] = exactly(args, "alarm disarm command accepts no arguments")?;
    let (client, printer) = connect(args).await?;
    let client = client.timed();
    let mut disarmed = AlarmResponse::default();
    for AlarmMember { member_id, alarm } in client.call(AlarmRequest::default()).await?.alarms {
        let request = AlarmRequest { action: AlarmAction::Deactivate.into(), member_id, alarm };
        disarmed.alarms.extend(client.call(request).await?.alarms);
    }
    printer.print(&disarmed, lines(disarmed.alarms.iter().map(describe)))
}

/// The alarm in protobuf's text format.
fn describe(alarm: &AlarmMember) -> String {
    let kind = alarm.alarm().as_str_name();
    match alarm.member_id {
        0 => format!("alarm:{kind}"),
        id => format!("memberID:{id} alarm:{kind}"),
    }
}
