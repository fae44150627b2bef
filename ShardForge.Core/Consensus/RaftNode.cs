using System.Buffers;
using System.Collections.Concurrent;
using ShardForge.Common;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.Members;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;
using ShardForge.Network;

namespace ShardForge.Consensus;

/// <summary>
/// Hosts all Raft groups of a node: opens them, and routes incoming messages to them. Start reading the consensus layer here.
/// </summary>
/// <remarks>
/// An incoming message passes through <see cref="IRaftLink"/> (<see cref="PeerRaftLink"/>), <see cref="RaftMessage"/> or
/// <see cref="RaftShipment"/>, and <see cref="RaftGroup"/> and its components, to <see cref="RaftLog"/>. Outgoing messages use
/// <see cref="RaftPeer"/> or <see cref="RaftShipping"/>. Elections are in the <c>DotNext</c> folder.
/// <para>A request for a replica that is unknown, removed or not open yet gets a response that says so, never a link error.</para>
/// <para>The class is thread-safe. Disposing it closes the groups that are still open.</para>
/// </remarks>
internal sealed partial class RaftNode : IRaftLinkHandler, IAsyncDisposable
{
    private readonly ConcurrentDictionary<ReplicaId, RaftGroup> _groups = new();
    private readonly ITimer _health;
    private readonly SnapshotFileThread _snapshotFiles;
    private readonly BusySlack _busy;
    private long _slackTicks, _busyTicks, _retainedLogBytes;
    private int _disposed;

    public RaftNode(IRaftLink link, RaftNodeOptions options)
    {
        options.Validate();
        Link = link;
        Options = options;
        Shipping = new RaftShipping(link, options);
        SnapshotRate = new RateLimiter(options.SnapshotBytesPerSecond);
        _snapshotFiles = new SnapshotFileThread(options.FileSystem);
        RetainedLogFiles = new SnapshotFileThread(options.FileSystem);
        OutgoingSnapshots = new OutgoingSnapshots(_snapshotFiles);
        _busy = new BusySlack(options.ElectionTimeoutLower);
        Elections = new ElectionQueue(() => BusySlack > TimeSpan.Zero);
        _beat = new Ticker(options.Timers, (_, late) => RunTimer(node => node.Beat(late)));
        _notices = CreateTimer(LoopTime.Exact(TimeProvider.System), static node => node.EndNotices(), Timeout.InfiniteTimeSpan);
        _silences = CreateTimer(LoopTime.Exact(options.Timers), static node => node.WatchLeaders(0), Timeout.InfiniteTimeSpan);
        _health = CreateTimer(LoopTime.ForJobs(options.Timers), static node => node.CheckHealth(), options.HealthInterval);
        link.Register(this);
    }

    public IRaftLink Link { get; }

    public RaftNodeOptions Options { get; }

    /// <summary>The clock of the leaders' leases, and so of <see cref="Entries.Follower.AnsweredSend"/>.</summary>
    public LeaseClock LeaseClock { get; } = new();

    public IEnumerable<IRaftGroup> Groups => _groups.Values;

    /// <summary>
    /// Time added to election and request timeouts while links are slow or this node is overloaded (<see cref="BusySlack"/>). Leases rely
    /// only on the configured minimum timeout (R04), so the slack may vary over time and between nodes.
    /// </summary>
    public TimeSpan Slack
    {
        get => LinkSlack + BusySlack;
        set
        {
            Volatile.Write(ref _slackTicks, value.Ticks);
            ReviewBeat();
            foreach (RaftGroup group in _groups.Values)
                group.Candidacy.ApplySlack();
        }
    }

    internal TimeSpan LinkSlack => new(Volatile.Read(ref _slackTicks));

    /// <summary>The part of the slack that is due to overload, which is zero on a node that keeps up.</summary>
    internal TimeSpan BusySlack => new(Volatile.Read(ref _busyTicks));

    /// <summary>The range of the replicas' election timers. <see cref="ElectionAdmission"/> adds the slack for overload.</summary>
    internal (TimeSpan Lower, TimeSpan Upper) ElectionTimerRange =>
        (Options.ElectionTimeoutLower + LinkSlack, Options.ElectionTimeoutUpper + (2 * LinkSlack));

    internal ElectionQueue Elections { get; }

    /// <summary>The current minimum election timeout, including the slack.</summary>
    internal TimeSpan ElectionTimeoutMin => Options.ElectionTimeoutLower + Slack;

    /// <summary>
    /// The current maximum election timeout, which includes twice the slack, so that the range stays wide enough to avoid split votes.
    /// </summary>
    internal TimeSpan ElectionTimeoutMax => Options.ElectionTimeoutUpper + (2 * Slack);

    /// <summary>Batches the one-way messages of all groups.</summary>
    internal RaftShipping Shipping { get; }

    internal SnapshotFileThread SnapshotFiles => _snapshotFiles;

    /// <summary>The thread for the groups' retained logs. The node log waits for it, so it must not queue behind snapshots.</summary>
    internal SnapshotFileThread RetainedLogFiles { get; }

    /// <summary>The size of the retained logs of all open groups.</summary>
    internal long RetainedLogBytes => Volatile.Read(ref _retainedLogBytes);

    /// <summary>The outgoing snapshots that this node holds for followers.</summary>
    internal OutgoingSnapshots OutgoingSnapshots { get; }

    /// <summary>The rate limiter for outgoing snapshots.</summary>
    internal RateLimiter SnapshotRate { get; }

    /// <summary>Opens a replica, which then takes part in its group. Dispose it before its log and state machine.</summary>
    /// <param name="shard">The shard that identifies the group.</param>
    /// <param name="log">The replica's log, which names the replica and the members. The caller still owns it.</param>
    /// <param name="stateMachine">Receives the committed entries. The caller still owns it.</param>
    /// <param name="options">The settings of this replica.</param>
    /// <param name="cancellationToken">Cancels the opening.</param>
    /// <exception cref="CorruptionException">The state machine's recovered index is outside the log.</exception>
    public async ValueTask<IRaftGroup> OpenGroupAsync(
        ShardId shard, IReplicaLog log, IRaftStateMachine stateMachine, RaftGroupOptions options,
        CancellationToken cancellationToken = default)
    {
        ObjectDisposedException.ThrowIf(_disposed != 0, this);
        return await RaftGroup.OpenAsync(this, shard, log, stateMachine, options, cancellationToken).ConfigureAwait(false);
    }

    public ValueTask<PeerBuffer> HandleAsync(string from, ReadOnlyMemory<byte> message, CancellationToken cancellationToken)
    {
        if (!RaftMessage.TryReadHeader(message.Span, out RaftHeader header))
            return new(RaftMessage.Answer(
                message.Length > 1 ? (RaftMessageKind)message.Span[1] : RaftMessageKind.None, RaftAnswerCode.NotUnderstood, default));
        if (!_groups.TryGetValue(header.Target, out RaftGroup? group) || group.Shard != header.Shard
            || !group.Members.AcceptsMessage(header, from))
            return new(RaftMessage.Answer(header.Kind, RaftAnswerCode.UnknownReplica, default));
        return group.HandleAsync(header, message[RaftMessage.HeaderBytes..], cancellationToken);
    }

    public void Take(string from, ReadOnlyMemory<byte> message)
    {
        if (!RaftShipment.Is(message.Span))
            return;
        Shipping.Loop = EventLoop.Current;
        Options.PeerLogEndReported(RaftShipment.ReadReach(message.Span));
        bool hasBeat = false, hasAnswer = false;
        try
        {
            for (ReadOnlyMemory<byte> rest = message[RaftShipment.HeaderBytes..]; !rest.IsEmpty;)
            {
                ShipmentTag tag = RaftShipment.ReadHeader(rest.Span, out RaftHeader header);
                rest = rest[RaftShipment.PartHeaderBytes..];
                hasBeat |= tag == ShipmentTag.Heartbeat;
                hasAnswer |= tag == ShipmentTag.HeartbeatAck;
                RaftGroup? group = _groups.GetValueOrDefault(header.Target);
                if (group is not null && (group.Shard != header.Shard || !group.Members.AcceptsMessage(header, from)))
                    group = null;
                rest = rest[(tag switch
                {
                    ShipmentTag.Entries => TakeEntries(group, header, from, rest),
                    ShipmentTag.Ack => TakeTaken(group, header, rest),
                    ShipmentTag.Heartbeat or ShipmentTag.HeartbeatAck => TakeBeat(group, tag, header, from, rest),
                    _ => throw new InvalidDataException($"A part of a shipment has tag {(byte)tag}, which this build does not know."),
                })..];
            }
        }
        catch (InvalidDataException error)
        {
            RaftLogMessages.ShipmentNotUnderstood(Options.Logger, from, error.Message);
        }

        // A peer whose heartbeats come with answers has followed this node's tick, and following it in turn would speed both up.
        if (hasBeat && !hasAnswer)
            _beat.TickEarly();
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) != 0)
            return;
        await _health.DisposeAsync().ConfigureAwait(false);
        _beat.Dispose();
        await _silences.DisposeAsync().ConfigureAwait(false);
        await _notices.DisposeAsync().ConfigureAwait(false);
        Task[] closing = [.. _groups.Values.Select(static group => group.DisposeAsync().AsTask())];
        await Task.WhenAll(closing).ConfigureAwait(false);
        _snapshotFiles.Dispose();
        RetainedLogFiles.Dispose();
    }

    /// <summary>Stops every replica after the node log has failed (R35).</summary>
    public void FailAll(Exception error)
    {
        foreach (RaftGroup group in _groups.Values)
            group.Stop(error);
    }

    internal void AddRetainedLogBytes(long bytes) => Interlocked.Add(ref _retainedLogBytes, bytes);

    internal void Add(RaftGroup group)
    {
        if (!_groups.TryAdd(group.LocalReplica, group))
            throw new InvalidOperationException($"Replica {group.LocalReplica} of shard {group.Shard} is open already.");
        ReviewBeat();
    }

    internal void Remove(RaftGroup group) => _groups.TryRemove(new KeyValuePair<ReplicaId, RaftGroup>(group.LocalReplica, group));

    /// <summary>Picks a random election timeout from the seed and the replica id. DotNext picks the later ones itself.</summary>
    internal int DrawElectionTimeout(ReplicaId replica)
    {
        Random random = new(unchecked((Options.Seed * 397) ^ (int)replica.Value));
        (TimeSpan lower, TimeSpan upper) = ElectionTimerRange;
        return random.Next((int)lower.TotalMilliseconds, (int)upper.TotalMilliseconds + 1);
    }

    private static int TakeEntries(RaftGroup? group, in RaftHeader header, string from, ReadOnlyMemory<byte> body)
    {
        RaftAppendHead head = RaftMessage.ReadAppend(body, out ReplicaLogEntry[] entries, out int count, out int bodyBytes);
        group?.Receiver.OnPipelinedEntries(header, from, head, entries.AsMemory(0, count), bodyBytes);
        if (entries.Length > 0)
            ArrayPool<ReplicaLogEntry>.Shared.Return(entries, clearArray: true);
        return bodyBytes;
    }

    private static int TakeTaken(RaftGroup? group, in RaftHeader header, ReadOnlyMemory<byte> body)
    {
        LogIndex last = RaftShipment.ReadAck(body.Span, out bool hasRoom);
        group?.Sender.OnAck(header, last, hasRoom);
        return RaftShipment.AckBytes;
    }

    private static int TakeBeat(RaftGroup? group, ShipmentTag tag, in RaftHeader header, string from, ReadOnlyMemory<byte> body)
    {
        (long sentAt, LogIndex commit) = RaftShipment.ReadBeat(body.Span);
        if (tag == ShipmentTag.Heartbeat)
            group?.Receiver.OnHeartbeat(header, from, sentAt, commit);
        else
            group?.Heartbeats.OnHeartbeatAck(header, sentAt, taken: commit);
        return RaftShipment.BeatBytes;
    }

    private ITimer CreateTimer(TimeProvider time, Action<RaftNode> work, TimeSpan period) =>
        time.CreateTimer(_ => RunTimer(work), state: null, period, period);

    private void CheckHealth()
    {
        ReviewBeat();
        NoteLateness(TimeSpan.Zero);
        foreach (RaftGroup group in _groups.Values)
            group.CheckHealth();
        _ = OutgoingSnapshots.DeleteEndedAsync();      // never fails
    }

    /// <summary>
    /// Runs a timer's work and logs any exception, which would otherwise end the host's process. The next tick retries the work.
    /// </summary>
    private void RunTimer(Action<RaftNode> work)
    {
        try
        {
            work(this);
        }
        catch (OutOfMemoryException)
        {
            // Logging would need memory too.
        }
        catch (Exception error)
        {
            RaftLogMessages.TimerFailed(Options.Logger, error);
        }
    }
}
