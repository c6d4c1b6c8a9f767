//! `meshctl`: the command line of an operator.

fn main() -> std::process::ExitCode {
    meshctl::main()
}
