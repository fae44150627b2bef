using System.Text.Json;
using ShardForge.Cli;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Encryption;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cli;

/// <summary>Tests the backup commands against a running node.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class BackupToolTests
{
    [Test]
    public async Task Deleted_data_is_restored_from_a_folder()
    {
        using TempFolder data = new(), store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 2 });
        await db.PutAsync("order/1", "a");
        await db.PutAsync("user/1", "b");
        string name = await ToolRun.ReadAsync("backup", "create", store, "--chain", "nightly", "--data", data);
        JsonElement listed = JsonElement.Parse(await ToolRun.ReadAsync("backup", "list", store, "--json"))[0];
        Assert.That($"{listed.GetProperty("name").GetString()}\n", Is.EqualTo(name));
        Assert.That(listed.GetProperty("keys").GetInt32(), Is.EqualTo(2));
        Assert.That(await ToolRun.ReadAsync("holds", "list", "--data", data), Does.StartWith("backup/nightly\t"));

        ToolRun refused = await ToolRun.CallAsync("restore", store, "--chain", "nightly", "--data", data);
        Assert.That((refused.Code, refused.Error.Contains("not empty", StringComparison.Ordinal)), Is.EqualTo((ExitCode.Failed, true)));
        await db.DeleteAsync("order/1");
        await ToolRun.ReadAsync("restore", store, "--chain", "nightly", "--prefix", "order/", "--data", data);
        Assert.That(Text(await db.GetAsync("order/1")), Is.EqualTo("a"));

        await ToolRun.ReadAsync("backup", "verify", store, "--chain", "nightly", "--check", "restore");
        foreach (string table in Directory.GetFiles(store, "*.sst", SearchOption.AllDirectories))
            File.Delete(table);
        ToolRun damaged = await ToolRun.CallAsync("backup", "verify", store, "--chain", "nightly");
        Assert.That((damaged.Code, damaged.Output.Contains("is missing", StringComparison.Ordinal)),
            Is.EqualTo((ExitCode.Difference, true)));
    }

    [Test]
    public async Task An_encrypted_node_makes_a_plain_backup_only_on_request()
    {
        using TempFolder data = new(), store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { DataDirectory = data, ShardCount = 1, Encryption = TestKey.Options("a") });
        foreach (string[] command in (string[][])[["backup", "create"], ["archive", "start"]])
        {
            ToolRun refused = await ToolRun.CallAsync([.. command, store, "--chain", "c", "--data", data]);
            Assert.That((refused.Code, refused.Error.Contains("--unencrypted", StringComparison.Ordinal)),
                Is.EqualTo((ExitCode.Failed, true)), refused.Error);
            await ToolRun.ReadAsync([.. command, store, "--chain", "c", "--unencrypted", "--data", data]);
        }

        Assert.That(await ToolRun.ReadAsync("backup", "list", store), Does.EndWith("\tno\n"));
    }

    [Category("Slow")]
    [Test]
    public async Task An_archive_runs_until_it_is_stopped()
    {
        using TempFolder data = new(), store = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 2 });
        await ToolRun.ReadAsync("backup", "create", store, "--chain", "nightly", "--data", data);
        await ToolRun.ReadAsync("archive", "start", store, "--chain", "nightly", "--data", data);
        ToolRun twice = await ToolRun.CallAsync("archive", "start", store, "--chain", "nightly", "--data", data);
        Assert.That((twice.Code, twice.Error.Contains("already", StringComparison.Ordinal)), Is.EqualTo((ExitCode.Failed, true)));
        await db.PutAsync("order/1", "a");
        Assert.That(await ToolRun.ReadAsync("archive", "status", "--data", data), Does.StartWith($"nightly\t{(string)store}\t"));
        JsonElement ended = JsonElement.Parse(
            await ToolRun.ReadAsync("archive", "stop", "--chain", "nightly", "--json", "--data", data));
        Assert.That(ended.GetProperty("restorableUntil").ValueKind, Is.EqualTo(JsonValueKind.String));
        Assert.That(await ToolRun.ReadAsync("archive", "status", "--data", data), Is.Empty);

        using TempFolder other = new();
        await using ShardForgeCluster restored = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = other });
        await ToolRun.ReadAsync("restore", store, "--chain", "nightly", "--data", other);
        Assert.That(Text(await restored.GetAsync("order/1")), Is.EqualTo("a"), "what came after the backup is in the archive");
    }

    [Category("Slow")]
    [Test]
    public async Task An_archive_that_ended_with_its_node_is_reported_until_it_is_started_or_stopped()
    {
        using TempFolder data = new(), store = new();
        ShardForgeConfig config = new() { DataDirectory = data, ShardCount = 1, OperationTimeout = TimeSpan.FromSeconds(90) };
        await using (await ShardForgeCluster.OpenAsync(config))
        {
            await ToolRun.ReadAsync("archive", "start", store, "--chain", "a", "--timeout", "90", "--data", data);
            await ToolRun.ReadAsync("archive", "start", store, "--chain", "b", "--timeout", "90", "--data", data);
        }

        await using (ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config))
        {
            ToolRun status = await ToolRun.CallAsync("archive", "status", "--timeout", "90", "--data", data);
            Assert.That(status.Code, Is.EqualTo(ExitCode.Difference), status.Error);
            Assert.That(status.Output, Does.StartWith($"a\t{(string)store}\t").And.Contain("ended when its node stopped"));
            Assert.That(CountEnded(again), Is.EqualTo(2));
            await again.Admin.StopArchiveAsync("a");
            await again.Admin.StartArchiveAsync(store, new() { Chain = "b" });
            Assert.That(CountEnded(again), Is.Zero);
            await again.Admin.StopArchiveAsync("b");
        }

        await using ShardForgeCluster last = await ShardForgeCluster.OpenAsync(config);
        Assert.That(await last.Admin.GetArchivesAsync(), Is.Empty);

        static int CountEnded(ShardForgeCluster db) =>
            db.GetStatus().ProblemDetails.Count(static problem => problem.Kind == HealthProblemKinds.ArchiveStopped);
    }

    [Category("Slow")]
    [Test]
    public async Task A_foreground_archive_continues_after_a_restart_of_its_node()
    {
        using TempFolder data = new(), store = new();
        ShardForgeConfig config = new() { DataDirectory = data, ShardCount = 2 };
        Task<string> staying;
        await using (ShardForgeCluster db = await ShardForgeCluster.OpenAsync(config))
        {
            await ToolRun.ReadAsync("backup", "create", store, "--chain", "c", "--data", data);
            staying = ToolRun.ReadAsync("archive", "start", store, "--chain", "c", "--stay", "--timeout", "90", "--data", data);
            await UntilAsync(() => db.GetStatus().Holds.Any(static hold => hold.Name == "archive/c"), "it runs");
            Assert.That(await ToolRun.ReadAsync("holds", "drop", "archive/c", "--dry-run", "--data", data), Does.Contain("would end"));
            Assert.That(await ToolRun.ReadAsync("holds", "list", "--data", data), Does.Contain("archive/c"));
            await db.PutAsync("a", "1");
        }

        await using ShardForgeCluster again = await ShardForgeCluster.OpenAsync(config);
        await again.PutAsync("b", "2");
        await UntilAsync(() => again.Node.Admin.GetArchivesAsync().Result.Count == 1, "it is back");
        await ToolRun.ReadAsync("archive", "stop", "--chain", "c", "--data", data);
        await staying;
        await again.DeleteRangeAsync(KeyRange.All);
        await ToolRun.ReadAsync("restore", store, "--chain", "c", "--data", data);
        Assert.That((await again.GetStringAsync("a"), await again.GetStringAsync("b")), Is.EqualTo(("1", "2")));
    }

    [Test]
    public async Task An_impossible_operation_fails_with_a_reason_on_standard_error()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = data, ShardCount = 1 });
        string[][] calls =
        [
            ["node", "remove", "nobody", "--dry-run", "--data", data], ["holds", "drop", "nothing", "--data", data],
            ["backup", "list", Path.Combine(data, "unmounted")], ["backup", "prune", data, "--chain", "misspelt", "--keep-count", "1"],
            ["sql", "--file", data, "--data", data],
        ];
        foreach (string[] call in calls)
        {
            ToolRun run = await ToolRun.CallAsync(call);
            Assert.That((run.Code, run.Output), Is.EqualTo((ExitCode.Failed, "")), string.Join(' ', call));
            Assert.That(run.Error, Does.StartWith("shardforge: ").And.Not.Contain("   at "));
        }
    }

    [TestCase("ftp://a", "is not a valid store")]
    [TestCase("s3://", "names no bucket")]
    [TestCase("azure:///a", "names no container")]
    public async Task An_invalid_store_is_a_usage_error(string store, string why)
    {
        ToolRun refused = await ToolRun.CallAsync("backup", "list", store);
        Assert.That((refused.Code, refused.Error.Contains(why, StringComparison.Ordinal)), Is.EqualTo((ExitCode.Usage, true)),
            refused.Error);
    }
}
