//! The attribute `cluster_test`. Tests import it from `raft-test-support`.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Runs an `async fn` as a test on the variants of the cluster fixture. The body is compiled once.
///
/// Each argument `name = value` calls the method of that name on `raft_test_support::ClusterTest`.
#[proc_macro_attribute]
pub fn cluster_test(arguments: TokenStream, function: TokenStream) -> TokenStream {
    expand(arguments, function).unwrap_or_else(|| {
        code(r#"compile_error!("write #[cluster_test(name = value, ..)] before an async fn");"#)
    })
}

fn expand(arguments: TokenStream, function: TokenStream) -> Option<TokenStream> {
    let mut signature = Vec::from_iter(function);
    let body = signature.pop()?;
    let at = signature.iter().position(|it| it.to_string() == "async")?;
    signature.remove(at);
    let name = signature.get(at + 1)?;

    let mut call = code(&format!(
        r#"::raft_test_support::ClusterTest::new(module_path!(), "{name}")"#
    ));
    let arguments = Vec::from_iter(arguments);
    for argument in arguments.split(|it| it.to_string() == ",") {
        match argument {
            [] => {}
            [name, equals, value] if equals.to_string() == "=" => {
                call.extend(code(&format!(".{name}({value})")));
            }
            _ => return None,
        }
    }
    let mut future = code("async");
    future.extend([body]);
    call.extend(call_of(".run", call_of("|| Box::pin", future)));
    call.extend(code(";"));

    let mut test = code("#[test]");
    test.extend(signature);
    test.extend([TokenTree::from(Group::new(Delimiter::Brace, call))]);
    Some(test)
}

fn call_of(function: &str, argument: TokenStream) -> TokenStream {
    let argument = Group::new(Delimiter::Parenthesis, argument);
    let mut call = code(function);
    call.extend([TokenTree::from(argument)]);
    call
}

fn code(text: &str) -> TokenStream {
    text.parse().expect("the delimiters are balanced")
}
