using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using System.Text.Json;
using Microsoft.Extensions.Configuration;
using ShardForge.Hosting;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// One node, and clients that work through it, in a process of its own. Each line of the parent is a command and gets one line as its
/// answer.
/// </summary>
/// <remarks><code>
/// work                    starts the clients                                             -> true
/// count                                                                                  -> operations that were acknowledged so far
/// stop                    ends the clients, each after its last write was acknowledged   -> what they wrote last, by key
/// content                                                                                -> what a scan gives, by key
/// fill {count} {bytes}    writes values under keys of their own                          -> true
/// split {key}             splits the key's shard                                         -> the new shard
/// status                                                                                 -> ready, shards led, replicas here, members connected
/// postgres                                                                               -> the port of the PostgreSQL listener
/// backup, archive, ...    see <see cref="AdminCommands"/>
/// exit                    closes the node; the process ends
/// </code></remarks>
internal sealed class NodeSession(ShardForgeCluster node, EventCount events) : IAsyncDisposable
{
    private const int ShardSnapshotInstalled = 5006;
    private readonly AdminCommands _admin = new(node);
    private ClientWork? _work;

    /// <summary>
    /// Opens a node on the loopback interface. Each member is <c>{id}={port}</c>, or just the <c>{port}</c> of a node to join.
    /// A single member <c>list:{entries}</c> is the setting <c>StorageNodes</c>.
    /// The file <c>{directory}.json</c> has more settings.
    /// A node whose id begins with "disks" has a log directory, two shard directories and a cold store beside its data directory.
    /// </summary>
    public static async Task RunAsync(string directory, string nodeId, int port, string[] members)
    {
        bool hasDisks = nodeId.StartsWith("disks", StringComparison.Ordinal);
        string? list = members is [var only] && only.Split(':', 2) is ["list", var entries] ? entries : null;
        members = list is null ? members : [];
        IPEndPoint[] join = [.. members.Where(static member => !member.Contains('=', StringComparison.Ordinal)).Select(
            static member => OnLoopback(member))];
        using EventCount events = new();
        ShardForgeConfig settings = new ConfigurationBuilder().AddJsonFile($"{directory}.json").Build().GetShardForgeConfig();
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(settings with
        {
            NodeId = nodeId,
            DataDirectory = directory,
            ShardCount = 4,
            ListenEndPoint = new IPEndPoint(IPAddress.Loopback, port),
            Join = join,
            Members = members.Where(static member => member.Contains('=', StringComparison.Ordinal)).Select(
                static member => member.Split('='))
                .ToDictionary(static member => member[0], static member => (EndPoint)OnLoopback(member[1])),
            OperationTimeout = TimeSpan.FromSeconds(20),
            LoggerFactory = events,
            TimeProvider = LaggingTime.FromEnvironment(),
            Postgres = new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
            LogDirectory = hasDisks ? $"{directory}-log" : null,
            ShardDirectories = hasDisks ? [$"{directory}-a", $"{directory}-b"] : [],
            ColdStorage = hasDisks ? new() { Folder = $"{directory}-cold", After = TimeSpan.Zero } : null,
            StorageNodes = list,
        });
        await using NodeSession session = new(node, events);
        await Console.Out.WriteLineAsync("true");
        while (await Console.In.ReadLineAsync() is { } line && line != "exit")
            await Console.Out.WriteLineAsync(JsonSerializer.Serialize(await AnswerAsync(session, line.Split(' '))));
    }

    public async ValueTask DisposeAsync()
    {
        if (_work is not null)
            await _work.StopAsync();
        await _admin.DisposeAsync();
    }

    private static async Task<object> AnswerAsync(NodeSession session, string[] words)
    {
        switch (words[0])
        {
            case "work":
                session._work = await ClientWork.StartAsync(session.Node);
                return true;
            case "count":
                return session._work is { } working ? await working.CountAsync() : 0L;
            case "stop":
                ClientWork work = session._work ?? throw new InvalidOperationException("Nobody works.");
                session._work = null;
                return await work.StopAsync();
            case "content":
                return await session.ReadContentAsync();
            case "fill" or "noise":
                await session.FillAsync(Number(words[1]), Number(words[2]), isRandom: words[0] == "noise");
                return true;
            case "split":
                return await Repeated.UntilDoneAsync(() => session.Node.SplitShardAsync(SampleValue.Bytes(words[1])));
            case "status":
                return session.Status();
            case "postgres":
                return ((IPEndPoint)session.Node.PostgresEndPoint!).Port;
            default:
                return await session._admin.AnswerAsync(words[0], string.Join(' ', words[1..]));
        }
    }

    private ShardForgeCluster Node => node;

    private static IPEndPoint OnLoopback(string port) => new(IPAddress.Loopback, Number(port));

    private static int Number(string word) => int.Parse(word, CultureInfo.InvariantCulture);

    private Task<SortedDictionary<string, string>> ReadContentAsync() => Repeated.UntilDoneAsync(async () =>
    {
        SortedDictionary<string, string> content = new(StringComparer.Ordinal);
        await foreach (KeyValuePair<byte[], byte[]> entry in node.ScanAsync(KeyRange.All))
            content.Add(SampleValue.Text(entry.Key), SampleValue.Show(entry.Value));
        return content;
    });

    private async Task FillAsync(int count, int bytes, bool isRandom)
    {
        for (int value = 0; value < count; value++)
        {
            byte[] key = SampleValue.Bytes(FormattableString.Invariant($"fill/{value:0000}"));
            byte[] content = isRandom ? RandomNumberGenerator.GetBytes(bytes) : SampleValue.Bytes(SampleValue.Long(bytes, value));
            await Repeated.UntilDoneAsync(() => node.PutAsync(key, content));
        }
    }

    private NodeReport Status()
    {
        ClusterStatus status = node.GetStatus();
        return new NodeReport(
            status.IsReady,
            status.Shards.Count(shard => shard.LeaderNodeId == node.NodeId),
            status.Shards.Count(shard => shard.Replicas.Any(replica => replica.NodeId == node.NodeId)),
            status.Shards.Count,
            status.Nodes.Count(static member => member.IsConnected || member.IsLocal),
            events.Of(ShardSnapshotInstalled),
            status.Problems,
            status.FeatureLevel);
    }
}
