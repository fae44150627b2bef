using System.Net;
using System.Text;
using System.Text.RegularExpressions;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Docs;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cli;

/// <summary>
/// Runs the marked examples of each page of the manual in order on a new three-node cluster, and checks that the page shows their output.
/// </summary>
/// <remarks>
/// <c>SHARDFORGE_REWRITE=1 dotnet test -p:AllTests=true --filter ManualExample</c> writes the outputs anew; read the difference. The
/// numbers of commands and of <c>explain analyze</c> are not compared, because times and sizes differ from run to run.
/// <code>
/// &lt;!-- run --&gt;            the next block is run; with "file=content", that file is there
/// &lt;!-- stop --&gt;           the nodes are stopped first
/// </code>
/// A <c>console</c> block has commands with their output. A <c>sql</c> block is piped into <c>shardforge sql</c>, and the <c>text</c>
/// block after it has the output.
/// </remarks>
public sealed partial class ManualExampleTests
{
    private const string Folder = "orders", Backups = "/mnt/backup", Prompt = "$ shardforge ";

    private static IEnumerable<string> Pages =>
        RepositoryFiles.Pages.Where(static page => Block().IsMatch(File.ReadAllText(Path.Combine(RepositoryFiles.Root, page))));

    [Category("Slow")]
    [TestCaseSource(nameof(Pages))]
    public async Task The_page_shows_what_its_examples_print(string name)
    {
        string path = Path.Combine(RepositoryFiles.Root, name), page = await File.ReadAllTextAsync(path);
        bool rewrites = Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1";
        using TempFolder root = new();
        List<ShardForgeCluster> nodes = await StartAsync(root);
        StringBuilder written = new();
        int at = 0;
        try
        {
            foreach (Match block in Block().Matches(page))
            {
                if (block.Groups["stop"].Success)
                    await StopAsync(nodes);
                if (block.Groups["file"].Success)
                    await File.WriteAllTextAsync(Path.Combine(root, block.Groups["file"].Value),
                        Regex.Unescape(block.Groups["content"].Value));
                Group shown = block.Groups["shown"], sql = block.Groups["sql"];
                string printed = sql.Success
                    ? await RunAsync(root, $"sql --data {Folder}", sql.Value)
                    : await RunCommandsAsync(root, shown.Value);
                bool isExact = sql.Success && !sql.Value.Contains("explain analyze", StringComparison.Ordinal);
                bool isSame = isExact ? printed == shown.Value : Comparable(printed) == Comparable(shown.Value);
                Assert.That(isSame || rewrites, $"{name} shows:\n{shown.Value}\nSHARDFORGE_REWRITE=1 writes the output:\n{printed}");
                written.Append(page, at, shown.Index - at).Append(printed);
                at = shown.Index + shown.Length;
            }
        }
        finally
        {
            await StopAsync(nodes);
        }

        if (rewrites)
            await File.WriteAllTextAsync(path, written.Append(page, at, page.Length - at).ToString());
    }

    private static async Task<List<ShardForgeCluster>> StartAsync(string root)
    {
        Dictionary<string, EndPoint> members = TestPorts.Members(3);
        List<ShardForgeCluster> nodes = [.. await Task.WhenAll(members.Select(member => ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            ClusterName = "orders",
            NodeId = member.Key,
            DataDirectory = Path.Combine(root, member.Key == "n1" ? Folder : member.Key),
            ListenEndPoint = (IPEndPoint)member.Value,
            ClusterSecret = TestPorts.Secret,
            Members = members,
            ShardCount = 3,
            LoggerFactory = NullLoggerFactory.Instance,
        })))];
        await UntilAsync(() => nodes[0].GetStatus() is { Health: ClusterHealth.Healthy } status
            && status.Shards.Select(static shard => shard.LeaderNodeId).SequenceEqual(members.Keys),
            "every node leads its shard");
        return nodes;
    }

    private static async Task StopAsync(List<ShardForgeCluster> nodes)
    {
        await Task.WhenAll(nodes.Select(static node => node.DisposeAsync().AsTask()));
        nodes.Clear();
    }

    private static async Task<string> RunCommandsAsync(string root, string shown)
    {
        StringBuilder printed = new();
        foreach (string call in shown.Split('\n').Where(static line => line.StartsWith(Prompt, StringComparison.Ordinal)))
            printed.Append(call).Append('\n').Append(await RunAsync(root, call[Prompt.Length..], input: ""));
        return printed.ToString();
    }

    private static async Task<string> RunAsync(string root, string call, string input)
    {
        string backups = Path.Combine(root, "backup");
        string[] arguments = [.. Argument().Matches(call).Select(match => match.Value.Trim('\'')).Select(word => word switch
        {
            Folder or "/var/lib/orders" => Path.Combine(root, Folder),
            Backups => backups,
            _ => word.EndsWith(".csv", StringComparison.Ordinal) ? Path.Combine(root, word) : word,
        })];
        StringWriter screen = new();
        using MemoryStream typed = new(Encoding.UTF8.GetBytes(input));
        await using (ToolConsole console = new() { IsTerminal = true, Input = typed, Output = screen, Error = screen })
            await Tool.RunAsync(arguments, console);
        return screen.ToString().Replace("\r\n", "\n", StringComparison.Ordinal).Replace(backups, Backups, StringComparison.Ordinal)
            .Replace(root + Path.DirectorySeparatorChar, "", StringComparison.Ordinal);
    }

    // Ignore spacing too, because the column widths of a table depend on its numbers.
    private static string Comparable(string text) => Blanks().Replace(Numbers().Replace(text, "0"), " ");

    [GeneratedRegex(
        @"(?<stop><!-- stop -->\n)?<!-- run(: (?<file>[^=\n]+)=(?<content>[^\n]*?))? -->\n"
            + @"```(console|sql\n(?<sql>[^`]*)```\n```text)\n(?<shown>.*?)```",
        RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Block();

    [GeneratedRegex(@"'[^']*'|\S+")]
    private static partial Regex Argument();

    // The name of a backup ends with eight random hexadecimal digits.
    [GeneratedRegex(@"\b[0-9a-f]{8}\b|[0-9][0-9.,]*( [KMGT]iB| B\b)?")]
    private static partial Regex Numbers();

    [GeneratedRegex(@"[ ─]+")]
    private static partial Regex Blanks();
}
