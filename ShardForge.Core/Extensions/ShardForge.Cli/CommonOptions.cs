using System.CommandLine;

namespace ShardForge.Cli;

/// <summary>The options that every command has: the target node, the output format and the timeout.</summary>
internal sealed class CommonOptions
{
    private const double TimeoutSecondsMax = 1_000_000;

    public Option<string?> Data { get; } = new("--data", "-d")
    {
        Description = "The data directory of a node on this machine, running or stopped.",
        HelpName = "directory",
        Recursive = true,
    };

    public Option<string?> Node { get; } = new("--node", "-n")
    {
        Description = "The address of a running node. It needs --certificate and --trust.",
        HelpName = "host:port",
        Recursive = true,
    };

    public Option<string?> Certificate { get; } = new("--certificate")
    {
        Description = "For --node: a PEM file with the administrator's certificate.",
        HelpName = "file",
        Recursive = true,
    };

    public Option<string?> Key { get; } = new("--key-file")
    {
        Description = "For --node: the PEM file with the private key, if the certificate's file has none.",
        HelpName = "file",
        Recursive = true,
    };

    public Option<string?> Trust { get; } = new("--trust")
    {
        Description = "For --node: a PEM file with the authority of the nodes' certificates.",
        HelpName = "file",
        Recursive = true,
    };

    public Option<string?> ColdStore { get; } = new("--cold-store")
    {
        Description = "For a stopped node with cold storage: its folder, s3://bucket/prefix or azure://container/prefix.",
        HelpName = "store",
        Recursive = true,
    };

    public Option<bool> Json { get; } = new("--json") { Description = "Write the result as JSON.", Recursive = true };

    public Option<bool> Table { get; } = new("--table") { Description = "Write a table, even to a file or pipe.", Recursive = true };

    public Option<double?> Timeout { get; } = new("--timeout")
    {
        Description = "Give up after this many seconds.",
        HelpName = "seconds",
        Recursive = true,
        CustomParser = ArgumentParsers.AsTime(TimeSpan.FromSeconds(1),
            static seconds => seconds is > 0 and <= TimeoutSecondsMax, "--timeout is in seconds, and above zero."),
    };

    public void AddTo(RootCommand root)
    {
        foreach (Option option in new Option[] { Data, Node, Certificate, Key, Trust, ColdStore, Json, Table, Timeout })
            root.Options.Add(option);
    }
}
