using System.CommandLine;
using System.Diagnostics;
using System.Text.Json;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Processes;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cli;

/// <summary>Tests the output and exit codes of the command against a running node.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class ToolTests
{
    private static Task<ShardForgeCluster> OpenAsync(string directory) =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = directory, ShardCount = 2, NodeId = "n1" });

    [Test]
    public async Task Keys_are_read_and_written_as_text_or_as_hexadecimal_digits()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        await ToolRun.ReadAsync("put", "a", "-5", "--data", data);
        await ToolRun.ReadAsync("put", "@b", "two\nlines", "--data", data);
        await ToolRun.ReadAsync("put", "\\x00FF", "\\x41", "--data", data);
        Assert.That(Text(await db.GetAsync(new byte[] { 0, 255 })), Is.EqualTo("A"));
        Assert.That(await ToolRun.ReadAsync("get", "a", "--data", data), Is.EqualTo("-5\n"));
        Assert.That(await ToolRun.ReadAsync("scan", "--data", data), Is.EqualTo("\\x00ff\tA\n@b\t\\x74776f0a6c696e6573\na\t-5\n"));
        Assert.That(await ToolRun.ReadAsync("scan", "--reverse", "--limit", "1", "--data", data), Is.EqualTo("a\t-5\n"));
        JsonElement entries = JsonElement.Parse(await ToolRun.ReadAsync("scan", "@", "--json", "--data", data));
        Assert.That(entries[0].GetProperty("value").GetString(), Is.EqualTo("two\nlines"));

        Assert.That(await ToolRun.CallAsync("get", "none", "--data", data), Is.EqualTo(new ToolRun(ExitCode.Difference, "", "")));
        Assert.That(await ToolRun.CallAsync("get", "none", "--json", "--data", data),
            Is.EqualTo(new ToolRun(ExitCode.Difference, "{\"key\":\"none\",\"value\":null}\n", "")));
        await ToolRun.ReadAsync("delete", "a", "--data", data);
        Assert.That(await db.GetAsync("a"), Is.Null);
    }

    [Test]
    public async Task Changes_are_watched_and_keys_are_located()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        Task<string> watching = ToolRun.ReadAsync("watch", "a", "--limit", "2", "--json", "--data", data);

        // The test cannot tell when the watch has started, so it writes until a change is seen.
        for (int i = 0; !watching.IsCompleted; i++)
        {
            await db.WriteAsync(new WriteBatch().Put(Bytes("a"), Bytes($"{i}")).Put(Bytes("b"), Bytes("other")).Delete(Bytes("a2")));
            await Task.WhenAny(watching, Task.Delay(10));
        }

        string[] changes = (await watching).Split('\n', StringSplitOptions.RemoveEmptyEntries);
        JsonElement last = JsonElement.Parse(changes[1]);
        Assert.That((changes.Length, last.GetProperty("key").GetString(), last.GetProperty("value").ValueKind),
            Is.EqualTo((2, "a2", JsonValueKind.Null)));

        Assert.That(await ToolRun.ReadAsync("locate", "a", "--data", data), Does.Match("^[12]\t[0-9]+\tn1\tn1\n$"));
        Assert.That(await ToolRun.ReadAsync("compact", "--data", data), Does.StartWith("2 replicas were compacted: "));
        Assert.That(Text(await db.GetAsync(Bytes("b"))), Is.EqualTo("other"));
    }

    [Test]
    public async Task JSON_output_has_the_fields_that_scripts_read()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        JsonElement status = JsonElement.Parse(await ToolRun.ReadAsync("status", "--json", "--data", data));
        Assert.That(status.GetProperty("health").GetString(), Is.EqualTo("healthy"));
        AssertFields(status.GetProperty("nodes")[0], "id", "address", "isConnected", "version");
        AssertFields(status.GetProperty("shards")[0], "id", "slots", "leader", "replicas");
        Assert.That(status.GetProperty("problems").GetArrayLength(), Is.Zero);
        JsonElement verified = JsonElement.Parse(await ToolRun.ReadAsync("verify", "--json", "--data", data));
        AssertFields(verified, "isIntact", "damage");
        foreach (string[] command in new string[][] { ["nodes"], ["shards", "--hot"], ["ping", "--write"], ["top", "--interval", "0.1"],
            ["locks"], ["transactions"] })
            Assert.That(JsonElement.Parse(await ToolRun.ReadAsync([.. command, "--json", "--data", data])).ValueKind,
                Is.EqualTo(JsonValueKind.Array));
    }

    [Test]
    public async Task The_cluster_is_changed_only_without_dry_run_and_with_confirmation()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await OpenAsync(data);
        Assert.That((await ToolRun.ReadAsync("shard", "split", "1", "--dry-run", "--data", data), db.GetStatus().Shards.Count),
            Is.EqualTo(("Shard 1 would keep the slots 0 to 16383, and a new shard on n1 would get 16384 to 32767.\n", 2)));
        Assert.That(await ToolRun.ReadAsync("shard", "split", "1", "--data", data),
            Is.EqualTo("Shard 1 was split; the new one is shard 3.\n"));
        Assert.That((await ToolRun.CallAsync("node", "remove", "n1", "--data", data)).Code, Is.EqualTo(ExitCode.Usage),
            "no terminal to confirm");
        ToolRun refused = await ToolRun.CallAsync("node", "remove", "n1", "--yes", "--data", data);
        Assert.That((refused.Code, refused.Error), Is.EqualTo((ExitCode.Failed,
            "shardforge: Node n1 is the only one of cluster 'shardforge': there is none to take its data. Nothing was changed.\n")));
    }

    [TestCase("Required command was not provided")]
    [TestCase("Required argument 'key' missing", "get", "--data", ".")]
    [TestCase("'dance'", "dance")]
    [TestCase("--data <directory>", "status")]
    [TestCase("not both", "status", "--data", ".", "--node", "a:1")]
    [TestCase("--certificate", "status", "--node", "a:1")]
    [TestCase("is not a valid time", "get", "a", "--at", "01/02/2026", "--data", ".")]
    [TestCase("in seconds", "put", "a", "b", "--expires-in", "soon", "--data", ".")]
    [TestCase("'--separator'|--separator", "import", "x", "--separator", "ab", "--data", ".")]
    public async Task Wrong_usage_has_an_exit_code_of_its_own(string message, params string[] arguments)
    {
        ToolRun run = await ToolRun.CallAsync(arguments);
        Assert.That((run.Code, run.Output), Is.EqualTo((ExitCode.Usage, "")), run.Error);
        Assert.That(message.Split('|'), Has.Some.Matches<string>(run.Error.Contains!), run.Error);
    }

    [Test]
    public void Every_command_has_a_valid_example()
    {
        RootCommand root = Tool.Build(ToolConsole.OpenStandard());
        Stack<Command> open = new([root]);
        int seen = 0;
        while (open.TryPop(out Command? command))
        {
            foreach (Command child in command.Subcommands)
                open.Push(child);
            if (command.Subcommands.Count > 0 && command is not ToolCommand)
                continue;
            Assert.That((command as ToolCommand)?.Examples, Is.Not.Empty, command.Name);
            foreach (string example in ((ToolCommand)command).Examples)
            {
                string call = example.Split(" | ")[0].Split(" > ")[0].Split("  ")[0].Replace("eval \"$(", "", StringComparison.Ordinal)
                    .Replace(")\"", "", StringComparison.Ordinal).Replace('\'', '"');
                Assert.That(root.Parse(call.Split("shardforge ", 2)[1], Tool.Parser).Errors, Is.Empty, example);
                seen++;
            }
        }

        Assert.That(seen, Is.GreaterThan(20));
    }

    [Test]
    public async Task Shell_completion_lists_what_can_follow()
    {
        Assert.That(await ToolRun.ReadAsync("[suggest:13]", "shardforge le"), Does.Contain("leader\n").And.Not.Contain("status"));
        foreach (string shell in new[] { "bash", "zsh", "powershell" })
            Assert.That(await ToolRun.ReadAsync("completion", shell), Does.Contain("[suggest:"));
    }

    [Category("Slow")]
    [Test]
    public async Task The_command_run_as_a_process_returns_its_exit_code()
    {
        using TempFolder data = new();
        await using (ShardForgeCluster db = await OpenAsync(data))
            Assert.That(await RunAsync("put", "a", "grün", "--data", data), Is.EqualTo((0, "")));
        Assert.That(await RunAsync("get", "a", "--data", data), Is.EqualTo((0, "grün\n")),
            "the node is stopped, and its directory is read");
        Assert.That((await RunAsync("status", "--data", data)).Code, Is.EqualTo(ExitCode.Failed));

        static async Task<(int Code, string Output)> RunAsync(params string[] arguments)
        {
            ProcessStartInfo start = new(NodeProcess.DotnetPath(),
                ["exec", Path.Combine(AppContext.BaseDirectory, "ShardForge.Cli.dll"), .. arguments])
            {
                RedirectStandardOutput = true,
                RedirectStandardError = true,
                RedirectStandardInput = true,
                UseShellExecute = false,
                StandardOutputEncoding = System.Text.Encoding.UTF8,
            };
            using Process process = Process.Start(start)!;
            Task<string> error = process.StandardError.ReadToEndAsync();
            string output = await process.StandardOutput.ReadToEndAsync();
            await process.WaitForExitAsync();
            await error;
            return (process.ExitCode, output);
        }
    }

    private static void AssertFields(JsonElement element, params string[] names)
    {
        foreach (string name in names)
            Assert.That(element.TryGetProperty(name, out _), $"{name} is missing in {element}");
    }
}
