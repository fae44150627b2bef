using System.CommandLine;

namespace ShardForge.Cli.Sql;

/// <summary>The option <c>--database</c>. A null name stands for the default database.</summary>
internal static class DatabaseChoice
{
    public static Option<string?> CreateOption() =>
        new("--database")
        {
            Description = "The SQL database. If omitted, the default one, which has the cluster's name.",
            HelpName = "name"
        };
}
