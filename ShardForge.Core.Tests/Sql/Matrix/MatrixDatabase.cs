using System.Collections.Concurrent;
using System.Diagnostics.Metrics;
using System.Net;
using Npgsql;
using ShardForge.Common;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Matrix;

/// <summary>An empty database on one node or on three, which counts the fast paths that are taken on <see cref="Node"/>.</summary>
internal sealed class MatrixDatabase : IAsyncDisposable
{
    private readonly IAsyncDisposable _owner;
    private readonly MeterListener _listener = new();
    private readonly ConcurrentDictionary<string, long> _uses = new(StringComparer.Ordinal);
    private NpgsqlDataSource? _clients;

    private MatrixDatabase(IAsyncDisposable owner, ShardForgeCluster node)
    {
        (_owner, Node) = (owner, node);

        // The clusters of other tests have nodes of the same name, so the tag is compared by reference.
        object? nodeTag = node.Node.Sql.Client.Context.Instruments.Tag.Value;
        _listener.InstrumentPublished = static (instrument, listener) =>
        {
            if (instrument.Name == Instruments.FastPathUses)
                listener.EnableMeasurementEvents(instrument);
        };
        _listener.SetMeasurementEventCallback<long>((_, count, tags, _) =>
        {
            if (tags is [var origin, { Key: Instruments.FastPathTag, Value: string name }] && ReferenceEquals(origin.Value, nodeTag))
                _uses.AddOrUpdate(name, static (_, added) => added, static (_, sum, added) => sum + added, count);
        });
        _listener.Start();
    }

    /// <summary>The node that runs the statements.</summary>
    public ShardForgeCluster Node { get; }

    /// <summary>How often each fast path has been taken. A fast path that was never taken is missing.</summary>
    public IReadOnlyDictionary<string, long> Uses => _uses;

    /// <summary>Clients that connect through the wire protocol.</summary>
    public NpgsqlDataSource Clients
    {
        get
        {
            NpgsqlConnectionStringBuilder builder = WireNode.ConnectionString((IPEndPoint)Node.PostgresEndPoint!);
            builder.Database = Node.Node.Sql.DatabaseName;
            return _clients ??= NpgsqlDataSource.Create(builder);
        }
    }

    public static async Task<MatrixDatabase> OpenAsync(int nodes, bool listens = false)
    {
        PostgresListenerOptions? postgres = listens ? new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true } : null;
        if (nodes == 1)
        {
            ShardForgeConfig config = new() { Durable = false, NodeId = $"matrix-{Guid.NewGuid():N}", Postgres = postgres };
            ShardForgeCluster node = await ShardForgeCluster.OpenAsync(config);
            return new MatrixDatabase(node, node);
        }

        // No node fails here, so the timeouts are long enough for a busy machine.
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
        {
            Nodes = nodes,
            Durable = false,
            Postgres = postgres,
            ElectionTimeout = TimeSpan.FromSeconds(1),
            OperationTimeout = TimeSpan.FromSeconds(30),
        });
        return new MatrixDatabase(cluster, cluster[1]);
    }

    public void Forget(string fastPath) => _uses.TryRemove(fastPath, out _);

    public async ValueTask DisposeAsync()
    {
        _listener.Dispose();
        if (_clients is not null)
            await _clients.DisposeAsync();
        await _owner.DisposeAsync();
    }
}
