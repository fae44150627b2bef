using System.Diagnostics;
using Microsoft.Extensions.Configuration;
using ShardForge.Admin;
using ShardForge.Hosting;
using ShardForge.RocksDb;
using ShardForge.Storage;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Processes;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.RocksDbEngine;

/// <summary>Tests a node on RocksDB: its settings, its upkeep, and the command on its directory.</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class NodeTests : IDisposable
{
    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(3);
    private readonly TempFolder _folder = new();

    private string Data => Path.Combine(_folder, "data");

    private ShardForgeConfig Config => new()
    {
        DataDirectory = Data,
        ShardCount = 1,
        StorageEngine = RocksDbEngines.RocksDb(),
        OperationTimeout = s_limit,
        LocalAdministration = false,
    };

    public void Dispose() => _folder.Dispose();

    [Test]
    public async Task A_settings_file_names_the_engine_and_another_setting_is_refused_before_anything_changes()
    {
        ShardForgeConfig read = new ConfigurationBuilder().AddCommandLine(["--ShardForge:StorageEngine=rocksdb"]).Build()
            .GetShardForgeConfig();
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config with { StorageEngine = read.StorageEngine }))
            await node.PutAsync("key", "value");
        string before = EngineTests.Describe(Data);

        Assert.That(
            () => ShardForgeCluster.OpenAsync(Config with { StorageEngine = StorageEngines.Lsm() }),
            Throws.InstanceOf<ConfigurationException>().With.Message.Contain("written by engine rocksdb"));
        Assert.That(EngineTests.Describe(Data), Is.EqualTo(before));
    }

    [Test]
    public async Task A_settings_file_sets_the_options()
    {
        IStorageEngineFactory factory = Read("Name=rocksdb", "compression=zstd", "BlockBytes=512", "MemtableBytes=131072");
        await (await factory.OpenAsync(Data)).DisposeAsync();
        string written = await File.ReadAllTextAsync(Directory.GetFiles(Path.Combine(Data, "rocksdb"), "OPTIONS-*").Max()!);
        Assert.That(written, Does.Contain(" compression=kZSTD").And.Contain(" block_size=512").And.Contain(" write_buffer_size=131072"));
        Assert.That(Read("Name=Sqlite").Name, Is.EqualTo("sqlite"));

        Refused("Did you mean Compression?", "Name=rocksdb", "Compresion=Zstd");
        Refused("not one of None, Lz4, Zstd", "Name=rocksdb", "Compression=zip");
        Refused("BloomBitsPerKey is 65", "Name=rocksdb", "BloomBitsPerKey=65");
        Refused("StorageEngine:Name is null", "Compression=Zstd");
        Refused("Compression is not a setting", "Name=Lsm", "Compression=Zstd");

        static IStorageEngineFactory Read(params string[] keys) => new ConfigurationBuilder()
            .AddCommandLine([.. keys.Select(static key => $"--ShardForge:StorageEngine:{key}")]).Build()
            .GetShardForgeConfig().StorageEngine;

        static void Refused(string text, params string[] keys) =>
            Assert.That(() => Read(keys), Throws.InstanceOf<ConfigurationException>().With.Message.Contain(text));
    }

    [Test]
    public async Task The_overview_shows_the_engine_and_its_use_of_the_memory_budget()
    {
        const long Budget = 64 * 1024 * 1024;
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config with { MemoryBytes = Budget });
        await FillAsync(node, 100);
        await node.Admin.CompactAsync();
        await node.GetAsync("key1");
        await node.PutAsync("key", "value");

        NodeStatistics statistics = (await node.Admin.GetStatusAsync()).Nodes.Single().Statistics!;

        Assert.That(statistics is { StorageEngine: "rocksdb", Reads: > 0, Writes: >= 100, DataBytes: > 1_000_000 }, $"{statistics}");
        foreach (string name in (string[])["block cache", "write buffers"])
            Assert.That(statistics.Memory.Single(part => part.Name == name).Bytes, Is.InRange(1, Budget / 5), name);
        FileInfo[] logs = new DirectoryInfo(Path.Combine(Data, "shards")).GetFiles("*.log", SearchOption.AllDirectories);
        Assert.That(logs.Select(static log => log.Exists ? log.Length : 0), Is.All.Zero, "RocksDB's own log is off");
    }

    [Test]
    public async Task Old_versions_are_collected_and_their_space_comes_back_when_the_shard_is_idle()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config with { HistoryWindow = TimeSpan.FromSeconds(1) });
        for (int round = 0; round < 10; round++)
            await FillAsync(node, 50);
        await node.Node.Replicas.Single().FlushAsync(CancellationToken.None);

        // Five megabytes were written, and half a megabyte is current.
        await UntilAsync(() => node.Node.Replicas.Single().EngineStatistics!.DiskBytes < 700_000, s_limit, "the space to come back");
        Assert.That(await ScanAsync(node, KeyRange.All), Has.Count.EqualTo(50));
    }

    [Test]
    public async Task A_split_gives_back_the_space_of_the_other_half()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config);
        await FillAsync(node, 200);

        await node.SplitShardAsync(1).WaitAsync(s_limit);

        await UntilAsync(
            () => node.Node.Replicas.Count == 2 && node.Node.Replicas.All(static replica => !replica.NeedsCleaning),
            s_limit, "the cleanup");
        Assert.That(node.Node.Replicas.Sum(static replica => replica.EngineStatistics!.DiskBytes), Is.InRange(2_000_000, 2_300_000));
    }

    [Test]
    public async Task Verification_of_a_running_node_finds_a_flipped_byte()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config);
        await FillAsync(node, 50);
        await node.Admin.CompactAsync();
        DataVerification intact = await node.Admin.VerifyAsync();
        Assert.That(intact is { IsIntact: true, Replicas: 1, Skipped.Count: 0, Bytes: > 500_000 }, $"{intact}");
        string table = LargestTable();

        EngineTests.Flip(table, 200_000);

        Assert.That((await node.Admin.VerifyAsync()).Damage.Select(static damage => damage.Path), Is.EqualTo(new[] { table }));
    }

    [Test]
    public async Task The_command_works_on_the_directory_of_a_stopped_node()
    {
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config))
        {
            await FillAsync(node, 50);
            await node.Admin.CompactAsync();
            await node.RunAsync("create table t (id int primary key); insert into t values (4711)");
            await node.PutAsync("late", "only in the log");
        }

        string before = EngineTests.Describe(Path.Combine(Data, "shards"));
        string recovered = Path.Combine(_folder, "recovered"), repaired = Path.Combine(_folder, "repaired");
        await RunToolAsync(0, "only in the log", "get", "late", "--data", Data);
        await RunToolAsync(0, "", "verify", "--data", Data);
        await RunToolAsync(0, "", "repair", repaired, "--data", Data);
        await RunToolAsync(0, "", "recover", recovered, "--cluster", Config.ClusterName, "--data", Data);
        Assert.That(EngineTests.Describe(Path.Combine(Data, "shards")), Is.EqualTo(before));
        await RunToolAsync(0, "", "check", "--data", repaired);
        await using (StoppedNode copy = StoppedNode.Open(recovered))
            Assert.That(await copy.GetAsync(Bytes("key49")), Has.Length.EqualTo(10_000));
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config with { DataDirectory = repaired }))
            Assert.That(await node.RunAsync("select id from t"), Is.EqualTo("4711"));

        EngineTests.Flip(LargestTable(), 200_000);
        await RunToolAsync(1, Path.GetFileName(LargestTable()), "verify", "--data", Data);
    }

    [Test]
    public async Task Without_the_native_library_the_command_names_the_file_and_passes_nothing_as_intact()
    {
        await using (ShardForgeCluster node = await ShardForgeCluster.OpenAsync(Config))
            await node.PutAsync("key", "value");
        string home = Directory.CreateDirectory(Path.Combine(_folder, "tool")).FullName, copy = Path.Combine(_folder, "copy");
        foreach (string file in Directory.GetFiles(AppContext.BaseDirectory, "*.dll")
            .Concat(Directory.GetFiles(AppContext.BaseDirectory, "ShardForge.Cli.*.json")))
            File.Copy(file, Path.Combine(home, Path.GetFileName(file)));

        foreach (string[] command in (string[][])[["get", "key"], ["verify"], ["repair", copy]])
            await RunToolInAsync(home, 2, "from the NuGet package RocksDB", [.. command, "--data", Data]);

        Assert.That(copy, Does.Not.Exist);
    }

    private static async Task FillAsync(ShardForgeCluster node, int keys)
    {
        WriteBatch batch = new();
        for (int key = 0; key < keys; key++)
            batch.Put(Bytes($"key{key}"), System.Security.Cryptography.RandomNumberGenerator.GetBytes(10_000));
        await node.WriteAsync(batch);
    }

    private static Task RunToolAsync(int exitCode, string text, params string[] arguments) =>
        RunToolInAsync(AppContext.BaseDirectory, exitCode, text, arguments);

    private static async Task RunToolInAsync(string home, int exitCode, string text, string[] arguments)
    {
        using Process tool = Process.Start(new ProcessStartInfo(
            NodeProcess.DotnetPath(), [Path.Combine(home, "ShardForge.Cli.dll"), .. arguments, "--timeout", "170"])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        string output = string.Concat(await Task.WhenAll(tool.StandardOutput.ReadToEndAsync(), tool.StandardError.ReadToEndAsync()));
        await tool.WaitForExitAsync();
        Assert.That(tool.ExitCode, Is.EqualTo(exitCode), $"{arguments[0]}: {output}");
        Assert.That(output, Does.Contain(text));
    }

    private string LargestTable() =>
        new DirectoryInfo(Data).GetFiles("*.sst", SearchOption.AllDirectories).MaxBy(static file => file.Length)!.FullName;
}
