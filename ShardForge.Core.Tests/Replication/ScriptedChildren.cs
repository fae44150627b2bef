using ShardForge.Consensus;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Splits;
using ShardForge.Storage;
using ShardForge.Tests.Consensus.Scripted;

namespace ShardForge.Tests.Replication;

/// <summary>
/// Creates the replicas of a split's child shard in memory, as a node does on its disk, and opens them on their own scripted group.
/// </summary>
internal sealed class ScriptedChildren : IChildHost, IAsyncDisposable
{
    private readonly Dictionary<ReplicaId, (ShardReplicaOptions Options, EngineHandle Engine)> _made = [];
    private readonly List<ShardReplica> _open = [];
    private ScriptedCluster? _group;

    /// <summary>The log index and term at which the copies were made. They are the same on every replica.</summary>
    public (LogIndex Index, Term Term) Begins { get; private set; }

    /// <summary>The exceptions that the next attempts throw, one for each attempt.</summary>
    public Queue<Exception> Failures { get; } = [];

    public int Count
    {
        get
        {
            lock (_made)
                return _made.Count;
        }
    }

    public ScriptedCluster Group => _group!;

    public IReadOnlyList<ShardReplica> Replicas => _open;

    /// <summary>The engine of the child on a node, as it was copied.</summary>
    public IStorageEngine this[int node]
    {
        get
        {
            lock (_made)
                return _made.Values.Single(made => made.Options.NodeId == $"n{node}").Engine.Engine;
        }
    }

    public async ValueTask CreateAsync(
        ShardReplica parent, SplitSpec split, SlotRange slots, RaftMember own, LogIndex index, Term term,
        CancellationToken cancellationToken)
    {
        if (Failures.TryDequeue(out Exception? failure))
            throw failure;
        ShardReplicaOptions options = parent.Options with { Shard = split.Child, Replica = own.Replica, Slots = slots, Epoch = split.Epoch, Directory = null };
        EngineHandle engine = await ShardReplica.OpenEngineAsync(options, 1, cancellationToken);
        await parent.CopyToAsync(engine.Engine, cancellationToken);
        lock (_made)
        {
            Assert.That(_made.TryAdd(own.Replica, (options, engine)), Is.True, "a child's replica is made once");
            Assert.That(_made.Count == 1 || Begins == (index, term), Is.True, "all begin at the same place");
            Begins = (index, term);
        }
    }

    /// <summary>Opens the child as a shard that its first replica leads.</summary>
    public async Task OpenAsync()
    {
        _group = new ScriptedCluster(
            _made.First().Value.Options.Shard,
            [.. _made.OrderBy(made => made.Key.Value).Select(made => new RaftMember(made.Key, made.Value.Options.NodeId))]);
        // Pad the log up to the index of the copy. The content of those entries does not matter.
        for (long index = 0; index < Begins.Index.Value; index++)
            _group.Elect(_group.Members[0].Replica);
        foreach ((ShardReplicaOptions options, EngineHandle engine) in _made.Values)
        {
            ShardReplica replica = await ShardReplica.OpenAsync(options, engine);
            Assert.That(replica.AppliedIndex, Is.EqualTo(Begins.Index));
            _open.Add(replica);
            replica.Attach(_group.Attach(options.Replica, replica));
        }

        _group.Elect(_group.Members[0].Replica);
    }

    public async ValueTask DisposeAsync()
    {
        foreach (ShardReplica replica in _open)
        {
            await Group[replica.Replica].DisposeAsync();
            await replica.DisposeAsync();
        }

        _group?.Dispose();
        if (_open.Count == 0)
        {
            foreach ((_, EngineHandle engine) in _made.Values)
                await engine.CloseAsync();
        }
    }
}
