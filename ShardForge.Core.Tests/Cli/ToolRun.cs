using System.Text;
using ShardForge.Cli;

namespace ShardForge.Tests.Cli;

/// <summary>The result of one run of the <c>shardforge</c> command.</summary>
/// <param name="Code">The exit code.</param>
/// <param name="Output">The standard output.</param>
/// <param name="Error">The standard error.</param>
internal sealed record ToolRun(int Code, string Output, string Error)
{
    /// <summary>Runs the command in this process as a script would, with no terminal attached.</summary>
    public static Task<ToolRun> CallAsync(params string[] arguments) => CallAsync("", arguments);

    public static Task<ToolRun> CallAsync(string input, string[] arguments) => CallAsync(Encoding.UTF8.GetBytes(input), arguments);

    public static async Task<ToolRun> CallAsync(byte[] input, string[] arguments)
    {
        StringWriter output = new(), error = new();
        await using ToolConsole console = new() { Input = new MemoryStream(input), Output = output, Error = error };
        int code = await Tool.RunAsync(arguments, console);
        return new ToolRun(code, output.ToString(), error.ToString());
    }

    /// <summary>Runs the command, asserts that it succeeds, and returns its standard output.</summary>
    public static async Task<string> ReadAsync(params string[] arguments)
    {
        ToolRun run = await CallAsync(arguments);
        Assert.That(run.Code, Is.Zero, $"{string.Join(' ', arguments)}: {run.Error}");
        return run.Output;
    }
}
