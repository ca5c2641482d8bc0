//! `txn`: reads the transaction and prints the result. `txn/script.rs` parses it.

pub mod script;

use std::io::{self, BufRead, IsTerminal};

use anyhow::Result;
use tenure_client::{
    Client, Txn,
    etcdserverpb::{TxnRequest, TxnResponse, request_op, response_op},
};

use self::script::{Part, Script};
use super::kv;
use crate::{
    cli,
    exit::Failure,
    input,
    print::{self, Colour, Format, Out},
    view,
};

pub async fn txn(client: &Client, args: cli::Txn, out: &mut Out) -> Result<()> {
    let Script { txn, has_failure_part } = read(&args)?;
    let asked = TxnRequest::from(txn.clone());
    let response = client.txn(txn).await?;
    let succeeded = response.succeeded;
    match out.format() {
        Format::Table => outcome(out, response, &asked)?,
        Format::Name => out.line(if succeeded { "success" } else { "failure" })?,
        Format::Json | Format::Yaml => out.document(&view::Txn::of(response, &asked))?,
    }
    if !succeeded && !has_failure_part {
        return Err(Failure::Conflict("a comparison does not hold; nothing was changed".into()).into());
    }
    Ok(())
}

fn read(args: &cli::Txn) -> Result<Script> {
    let bytes = match &args.file {
        Some(path) if path.as_os_str() != "-" => {
            std::fs::read(path).map_err(|error| Failure::Usage(format!("{}: {error}", path.display())))?
        }
        None if io::stdin().is_terminal() => return ask(),
        _ => input::read_all("no transaction given (to read it from a file, use -f)")?,
    };
    Ok(tenure_text::decode(&bytes).and_then(|text| script::parse(&text)).map_err(Failure::Usage)?)
}

/// Asks for each part on a terminal. A line with a mistake can be corrected before anything is sent.
fn ask() -> Result<Script> {
    let mut script = Script { txn: Txn::new(), has_failure_part: false };
    let mut lines = io::stdin().lock().lines();
    for part in Part::ALL {
        print::note(&format!("{} (end with an empty line):", part.title()));
        loop {
            let line = match lines.next() {
                Some(line) => line?,
                None => String::new(),
            };
            if line.trim().is_empty() {
                break;
            }
            match script.clone().with_line(part, &line) {
                Ok(longer) => script = longer,
                Err(why) => print::note(&format!("line ignored: {why}")),
            }
        }
    }
    Ok(script)
}

fn outcome(out: &mut Out, response: TxnResponse, asked: &TxnRequest) -> Result<()> {
    let (colour, verdict) =
        if response.succeeded { (Colour::Good, "SUCCESS") } else { (Colour::Bad, "FAILURE") };
    out.coloured_line(colour, verdict)?;
    let asked = view::branch(asked, response.succeeded);
    for (op, asked) in response.responses.into_iter().zip(asked) {
        let (Some(answer), Some(asked)) = (op.response, &asked.request) else { continue };
        out.line("")?;
        match answer {
            response_op::Response::ResponseRange(range) => {
                kv::range_table(out, &range, view::is_keys_only(asked))?;
            }
            response_op::Response::ResponsePut(put) => {
                out.line("OK")?;
                if let Some(previous) = put.prev_kv {
                    kv::key_value_table(out, &[previous], false)?;
                }
            }
            response_op::Response::ResponseDeleteRange(delete) => {
                out.line(&format!("deleted {}", delete.deleted))?;
                if !delete.prev_kvs.is_empty() {
                    kv::key_value_table(out, &delete.prev_kvs, false)?;
                }
            }
            response_op::Response::ResponseTxn(inner) => {
                if let request_op::Request::RequestTxn(asked) = asked {
                    outcome(out, inner, asked)?;
                }
            }
        }
    }
    Ok(())
}
