using System.Net;
using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Docs;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cli;

/// <summary>
/// Runs the examples of <c>docs/command-line.md</c> in order on a three-node cluster, and checks that the page shows their output.
/// </summary>
/// <remarks>
/// <c>SHARDFORGE_REWRITE=1 dotnet test --filter CommandLinePage</c> writes the outputs anew; read the difference. Numbers are not compared:
/// times and sizes differ from run to run.
/// <code>
/// &lt;!-- run --&gt;            the next block is run; with "file=content", that file is there
/// &lt;!-- stop --&gt;           the nodes are stopped first
/// </code></remarks>
public sealed partial class CommandLinePageTests
{
    private const string Folder = "orders";

    [Category("Slow")]
    [Test]
    public async Task The_page_shows_what_the_command_prints()
    {
        string path = Path.Combine(RepositoryFiles.Root, "docs", "command-line.md"), page = await File.ReadAllTextAsync(path);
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
                Group shown = block.Groups["shown"];
                written.Append(page, at, shown.Index - at);
                foreach (string call in shown.Value.Split('\n').Where(static line => line.StartsWith("$ ", StringComparison.Ordinal)))
                    written.Append(call).Append('\n').Append(await RunAsync(root, call["$ shardforge ".Length..]));
                at = shown.Index + shown.Length;
            }
        }
        finally
        {
            await StopAsync(nodes);
        }

        written.Append(page, at, page.Length - at);
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
            await File.WriteAllTextAsync(path, written.ToString());
        else
            Assert.That(Comparable(page), Is.EqualTo(Comparable(written.ToString())), "SHARDFORGE_REWRITE=1 writes the page anew");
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
            Members = members,
            ShardCount = 3,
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

    private static async Task<string> RunAsync(string root, string call)
    {
        string[] arguments = [.. Argument().Matches(call).Select(match => match.Value.Trim('\'')).Select(word =>
            word == Folder || word.EndsWith(".csv", StringComparison.Ordinal) ? Path.Combine(root, word) : word)];
        StringWriter screen = new();
        await using (ToolConsole console = new() { IsTerminal = true, Input = Stream.Null, Output = screen, Error = screen })
            await Tool.RunAsync(arguments, console);
        return screen.ToString().Replace("\r\n", "\n", StringComparison.Ordinal)
            .Replace(root + Path.DirectorySeparatorChar, "", StringComparison.Ordinal);
    }

    // Ignore spacing too, because the column widths of a table depend on its numbers.
    private static string Comparable(string text) => Blanks().Replace(Numbers().Replace(text, "0"), " ");

    [GeneratedRegex(@"(?<stop><!-- stop -->\n)?<!-- run(: (?<file>[^=\n]+)=(?<content>[^\n]*?))? -->\n```console\n(?<shown>.*?)```",
        RegexOptions.Singleline | RegexOptions.ExplicitCapture)]
    private static partial Regex Block();

    [GeneratedRegex(@"'[^']*'|\S+")]
    private static partial Regex Argument();

    [GeneratedRegex(@"[0-9][0-9.,]*( [KMGT]iB| B\b)?")]
    private static partial Regex Numbers();

    [GeneratedRegex(@"[ ─]+")]
    private static partial Regex Blanks();
}
