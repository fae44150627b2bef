using System.Diagnostics.CodeAnalysis;
using System.Reflection;
using System.Text.Json.Nodes;
using Microsoft.AspNetCore.Builder;
using ShardForge.Admin;
using ShardForge.WebConsole;

namespace ShardForge.Tests.WebConsole;

/// <summary>The pages of a cluster with 9 nodes, 1,000 shards, 5,000 tables and 9,000 sessions, whose answers are made up.</summary>
public sealed class LargeClusterTests
{
    private const string Secret = "4111111111111111";

    private static readonly string[] s_nodes = [.. Enumerable.Range(1, 9).Select(static i => $"orders-node-{i}")];

    [Test]
    public async Task Every_page_needs_less_than_a_megabyte()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ConsoleHost host = await StartAsync(node, new ShardForgeConsoleOptions { ShowData = true });
        using ConsoleClient client = new(host.Root);
        int frame = 0;
        foreach ((string name, _) in ConsolePages.Files)
            frame += (await client.Http.GetByteArrayAsync(name)).Length;
        string[][] pages =
        [
            ["status", "sessions?brief=1", "slow?brief=1"], ["status?shards=1"], ["status", "sessions"], ["status", "slow"],
            ["status", "tables?sort=size"], ["status", "tasks"],
        ];
        foreach (string[] page in pages)
        {
            int bytes = frame;
            foreach (string question in page)
                bytes += (await client.ReadAsync(question)).ToJsonString().Length;
            await TestContext.Out.WriteLineAsync($"{string.Join(", ", page)}: {bytes:N0} bytes");
            Assert.That(bytes, Is.LessThan(1_000_000), page[^1]);
        }

        JsonNode sessions = await client.ReadAsync("sessions"), tables = await client.ReadAsync("tables?sort=size&search=TABLE_4");
        Assert.That(sessions["items"]!.AsArray().Take(2).Select(static each => (int)each!["processId"]!),
            Is.EqualTo(new[] { 8_000, 9_000 }));
        Assert.That((string?)sessions["warnings"]![0], Does.StartWith("Only 500 of 9000 sessions"));
        Assert.That(((int)tables["matches"]!, (string?)tables["rows"]![0]!["name"]), Is.EqualTo((1_111, "table_4999")));
    }

    [TestCase(true)]
    [TestCase(false)]
    public async Task The_texts_of_sessions_and_slow_statements_are_sent_only_with_ShowData(bool showsData)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ConsoleHost host = await StartAsync(node, new ShardForgeConsoleOptions { ShowData = showsData });
        using ConsoleClient client = new(host.Root);
        foreach (string question in new[] { "sessions", "slow" })
            Assert.That((await client.ReadAsync(question)).ToJsonString(), showsData ? Does.Contain(Secret) : Does.Not.Contain(Secret));
    }

    private static Task<ConsoleHost> StartAsync(ShardForgeCluster node, ShardForgeConsoleOptions options)
    {
        IClusterAdmin admin = DispatchProxy.Create<IClusterAdmin, LargeCluster>();
        return ConsoleHost.StartAsync(node, app => ShardForgeConsoleExtensions.Map(app, "/shardforge", options, () => admin));
    }

    [SuppressMessage("Performance", "CA1852", Justification = "DispatchProxy derives a class from it.")]
    private class LargeCluster : DispatchProxy
    {
        private static readonly string s_query = $"select '{Secret}' /* {new string('x', 2_000)} */";

        protected override object? Invoke(MethodInfo? targetMethod, object?[]? args) => targetMethod!.Name switch
        {
            nameof(IClusterAdmin.GetStatusAsync) => Task.FromResult(new ClusterOverview
            {
                Cluster = "orders",
                Node = s_nodes[0],
                Nodes = [.. s_nodes.Select(static id => new NodeOverview { Id = id, IsConnected = true, Statistics = new() })],
                Shards = Many(1_000, static i => new ShardOverview
                {
                    Id = i,
                    Slots = new SlotSpan(65 * i, (65 * i) + 64),
                    Leader = s_nodes[i % 9],
                    Replicas = Many(3, k => new ReplicaOverview { Node = s_nodes[(i + k) % 9], Lag = 12 }),
                    Bytes = 10_000_000_000,
                    Reads = 10_000_000_000,
                    Writes = 10_000_000_000,
                    ReadsPerSecond = Math.PI,
                    WritesPerSecond = Math.PI,
                }),
            }),
            nameof(IClusterAdmin.GetTablesAsync) => Task.FromResult(
                Many(5_000, static i => new TableOverview { Schema = "public", Name = $"table_{i}", Bytes = i, IndexBytes = 0 })),
            nameof(IClusterAdmin.GetTasksAsync) => Task.FromResult(
                Many(3_000, static i => new BackgroundTaskStatus { Name = "compaction", Node = s_nodes[i % 9], Shard = i / 3 })),
            nameof(IClusterAdmin.GetSessionsAsync) => Listing(9_000, static i => new SessionOverview
            {
                ProcessId = i,
                Node = s_nodes[i % 9],
                User = "app",
                State = "active",
                Query = s_query,
                BlockedBy = i == 9_000 ? [8_000] : [],
            }),
            nameof(IClusterAdmin.GetSlowStatementsAsync) => Listing(900, static i =>
                new SlowStatement { At = DateTimeOffset.UnixEpoch, Node = s_nodes[0], User = "app", Query = s_query, Parameters = Secret }),
            _ => throw new NotSupportedException(targetMethod.Name),
        };

        private static IReadOnlyList<T> Many<T>(int count, Func<int, T> create) => [.. Enumerable.Range(1, count).Select(create)];

        private static Task<ClusterListing<T>> Listing<T>(int count, Func<int, T> create) =>
            Task.FromResult(new ClusterListing<T> { Items = Many(count, create) });
    }
}
