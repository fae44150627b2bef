using System.Buffers.Binary;
using System.IO.Pipes;
using ShardForge.Admin;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Admin;

/// <summary>Tests an admin client that finds the node by its data directory and connects over the local pipe.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class LocalAdminTests
{
    private static Task<ShardForgeCluster> OpenAsync(string directory) =>
        ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = directory, ShardCount = 2, NodeId = "n1" });

    private static async Task<AdminConnection> ConnectAsync(string directory) =>
        await AdminConnection.TryOpenAsync(directory) ?? throw new AssertionException($"No node answers for {directory}.");

    [Test]
    public async Task An_admin_client_reads_writes_and_observes_the_node()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(folder);
        await using AdminConnection admin = await ConnectAsync(folder);
        await admin.WriteAsync(new WriteBatch().Put("a", "1").Put("b", "2", TimeSpan.FromHours(1)).Put("c", "3").Delete("c"));
        Assert.That(await db.GetStringAsync("a"), Is.EqualTo("1"));
        Assert.That((Text(await admin.GetAsync(Bytes("b"))), await admin.GetAsync(Bytes("c"))), Is.EqualTo(("2", (byte[]?)null)));
        List<ScanEntry> entries = await admin.ScanAsync(KeyRange.All).ToListAsync();
        Assert.That(entries.Select(static entry => (Text(entry.Key), entry.ExpiresAt is null)),
            Is.EqualTo(new[] { ("a", true), ("b", false) }));
        Assert.That(await admin.ScanAsync(KeyRange.Prefix("a"), new ScanOptions { Reverse = true, Limit = 1 }).CountAsync(), Is.EqualTo(1));

        ClusterOverview status = await admin.GetStatusAsync();
        Assert.That((status.Node, status.Health, status.Summary),
            Is.EqualTo(("n1", ClusterHealth.Healthy, "Healthy: 1 of 1 node, 2 shards")));
        Assert.That(status.Nodes[0].Version, Does.Match(@"^\d+\.\d+"));
        Assert.That((status.Nodes[0].Leaders, status.Shards.Sum(static shard => shard.Slots.Last - shard.Slots.First + 1)),
            Is.EqualTo((2, 65_536)));
        Assert.That(status.Nodes[0].Statistics!.DiskFreeBytes, Is.LessThanOrEqualTo(status.Nodes[0].Statistics!.DiskBytes!.Value));
        foreach (bool commits in new[] { false, true })
            Assert.That((await admin.PingAsync(commits)).Select(static ping => (ping.Shard, ping.Milliseconds is not null)),
                Is.EqualTo(new[] { (1, true), (2, true) }));
        Assert.That((await admin.VerifyAsync()) is { IsIntact: true, Replicas: 2, Skipped: [] });
    }

    [Test]
    public async Task A_scan_arrives_in_pages_and_can_be_abandoned_midway()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(folder);
        await using AdminConnection admin = await ConnectAsync(folder);
        byte[] value = new byte[100_000];
        for (int i = 0; i < 20; i++)
            await db.PutAsync($"k{i:00}", value);
        await foreach (ScanEntry entry in admin.ScanAsync(KeyRange.All))
        {
            Assert.That(entry.Value, Has.Length.EqualTo(value.Length));
            break;
        }

        Assert.That(await admin.ScanAsync(KeyRange.All).Select(static entry => Text(entry.Key)).ToListAsync(),
            Is.EqualTo(Enumerable.Range(0, 20).Select(static i => $"k{i:00}")));
    }

    [Test]
    public async Task A_dry_run_changes_nothing_and_a_real_action_reports_what_it_did()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(folder);
        await using AdminConnection admin = await ConnectAsync(folder);
        AdminAction planned = await admin.SplitShardAsync(1, dryRun: true);
        Assert.That((planned.IsDone, planned.IsPossible, db.GetStatus().Shards.Count), Is.EqualTo((false, true, 2)), planned.Text);
        AdminAction split = await admin.SplitShardAsync(1);
        Assert.That((split.IsDone, split.NewShard, db.GetStatus().Shards.Count), Is.EqualTo((true, (int?)3, 3)), split.Text);

        Assert.That((await admin.RemoveNodeAsync("n1", dryRun: true)) is { IsPossible: false } alone
            && alone.Text.Contains("only one", StringComparison.Ordinal));
        Assert.That((await admin.MoveLeaderAsync(1, "n2", dryRun: true)).IsPossible, Is.False);
        Assert.That((await admin.SplitShardAsync(99, dryRun: true)).Text, Does.Contain("no shard 99").And.Contain("1, 2, 3"));
        Assert.That(async () => await admin.RemoveNodeAsync("n1"),
            Throws.InvalidOperationException.With.Message.Contain("Nothing was changed."));
        Assert.That(async () => await admin.MoveLeaderAsync(1, "n2"), Throws.InvalidOperationException);
    }

    [Test]
    public async Task The_client_gets_the_exceptions_of_the_node()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(folder);
        await using AdminConnection admin = await ConnectAsync(folder);
        Assert.That(async () => await admin.GetAsync(new byte[100_000]),
            Throws.InstanceOf<ShardForgeException>().With.Message.Contain("8,192"));
        Assert.That(async () => await admin.GetAsync(Bytes("a"), new ReadOptions { At = DateTimeOffset.UtcNow.AddDays(1) }),
            Throws.InstanceOf<ArgumentOutOfRangeException>());
    }

    [Test]
    [Platform(Exclude = "Win")]
    public async Task The_directory_is_found_through_another_path_and_its_socket_is_private()
    {
        using TempFolder folder = new(), links = new();
        string data = Path.Combine(folder, "data"), link = Path.Combine(links, "link");
        Directory.CreateSymbolicLink(link, folder);
        await using (ShardForgeCluster db = await OpenAsync(data))
        {
            await using AdminConnection admin = await ConnectAsync($"{link}/x/../data/");
            Assert.That((await admin.GetStatusAsync()).Node, Is.EqualTo("n1"));
            string socket = PipeAddress.Candidates(data)[0];
            if (!OperatingSystem.IsWindows())
                Assert.That(File.GetUnixFileMode(socket), Is.EqualTo(UnixFileMode.UserRead | UnixFileMode.UserWrite));
        }

        Assert.That(await AdminConnection.TryOpenAsync(data), Is.Null, "stopped");
        Assert.That(PipeAddress.Candidates(data).Any(File.Exists), Is.False, "the socket went with the node");
    }

    [Test]
    [Platform(Exclude = "Win")]
    public void The_socket_is_omitted_if_its_path_is_too_long()
    {
        string deep = "/" + string.Join('/', Enumerable.Repeat("directory", 20));
        Assert.That(PipeAddress.Candidates(deep), Is.Not.Empty.And.All.Length.LessThan(104).And.None.StartsWith(deep));
        Assert.That(PipeAddress.Candidates("/a"), Has.Some.StartsWith("/a/shardforge-"));
        Assert.That(PipeAddress.Candidates("/a").Take(2).Select(Path.GetDirectoryName), Is.EqualTo(new[] { "/tmp", "/a" }),
            "the first places do not depend on TMPDIR");
    }

    [Test]
    public async Task The_admin_socket_can_be_switched_off()
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db =
            await ShardForgeCluster.OpenAsync(new ShardForgeConfig { DataDirectory = folder, LocalAdministration = false });
        Assert.That(await AdminConnection.TryOpenAsync(folder), Is.Null);
        Assert.That((await db.Admin.GetStatusAsync()).Health, Is.EqualTo(ClusterHealth.Healthy));
    }

    [TestCase(9, 1, "{}", "version 9")]
    [TestCase(1, 9, "{}", "kind 9")]
    [TestCase(1, 1, "{}", "not understood")]
    [TestCase(1, 1, "{\"command\":\"Dance\"}", "not understood")]
    [TestCase(1, 1, "{\"command\":\"Status\",\"onlyIf\":\"noon\"}", "onlyIf")]
    [TestCase('l', '!', "hello, is there anybody at all", "at most")]
    public async Task A_malformed_request_is_rejected_and_others_are_still_served(int version, int kind, string json, string why)
    {
        using TempFolder folder = new();
        await using ShardForgeCluster db = await OpenAsync(folder);
        await using AdminConnection admin = await ConnectAsync(folder);
        await using NamedPipeClientStream pipe =
            new(".", PipeAddress.Candidates(folder)[0], PipeDirection.InOut, PipeOptions.Asynchronous | PipeOptions.CurrentUserOnly);
        await pipe.ConnectAsync();
        byte[] length = version == 'l' ? Bytes("hell") : BitConverter.GetBytes(2 + json.Length);
        await pipe.WriteAsync((byte[])[.. length, (byte)version, (byte)kind, .. Bytes(json)]);
        AdminFrame answer = (await AdminFrame.ReadAsync(pipe, began: null, CancellationToken.None))!.Value;
        Assert.That(answer.Kind, Is.EqualTo(AdminFrameKind.Failure));
        Assert.That(answer.Read(AdminJson.Default.AdminFailure).Message, Does.Contain(why));
        Assert.That((await admin.GetStatusAsync()).Node, Is.EqualTo("n1"));
    }

    [Category("Slow")]
    [Test]
    public async Task Stalled_or_disconnected_clients_block_neither_other_clients_nor_shutdown()
    {
        using TempFolder folder = new();
        ShardForgeCluster db = await OpenAsync(folder);
        for (int i = 0; i < 10; i++)
            await db.PutAsync($"k{i}", new byte[1_000_000]);
        string address = PipeAddress.Candidates(folder)[0];
        List<NamedPipeClientStream> others = [];
        for (int i = 0; i < 12; i++)
        {
            NamedPipeClientStream pipe = new(".", address, PipeDirection.InOut, PipeOptions.Asynchronous | PipeOptions.CurrentUserOnly);
            await pipe.ConnectAsync();
            others.Add(pipe);
            if (i % 3 == 0)
            {
                // Request ten megabytes, and read none of them.
                await AdminFrame.Of(AdminFrameKind.Request, new AdminRequest { Command = AdminCommand.Scan },
                    AdminJson.Default.AdminRequest).WriteAsync(pipe, CancellationToken.None);
            }
            else if (i % 3 == 1)
            {
                byte[] half = new byte[5];
                BinaryPrimitives.WriteInt32LittleEndian(half, AdminFrame.BytesMax);
                await pipe.WriteAsync(half);
                await pipe.DisposeAsync();
            }
        }

        await using AdminConnection admin = await ConnectAsync(folder);
        Assert.That(await admin.ScanAsync(KeyRange.All).CountAsync(), Is.EqualTo(10));
        await db.DisposeAsync().AsTask().WaitAsync(TimeSpan.FromSeconds(20));
        Assert.That(async () => await admin.GetStatusAsync(), Throws.InstanceOf<ShardForgeException>());
        foreach (NamedPipeClientStream pipe in others)
            await pipe.DisposeAsync();
    }
}
