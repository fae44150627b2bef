using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Network;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Copies;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Node.Repair;

/// <summary>Lets any node read the state of a local replica, as a copy or as a hash (<see cref="CopyRequest"/>).</summary>
/// <remarks>
/// A copy consists of keys and values, not of files. So it works between unlike engines, and every checksum is verified on the way, which
/// keeps corruption from spreading. A session is taken out of the table while a request uses it. Thread-safe.
/// </remarks>
internal sealed class ReplicaReadService(NodeCore core, OpenReplicas replicas) : IPeerRequestHandler
{
    /// <summary>How far beyond the commit index a hash may be asked for, which bounds the empty entries that lead there.</summary>
    public const int LeadMax = 8_192;

    private const int SessionsMax = 64, PartBytes = 256 * 1024;

    private static readonly TimeSpan s_reachLimit = TimeSpan.FromSeconds(15), s_askLimit = TimeSpan.FromMinutes(1),
        s_idleLimit = TimeSpan.FromMinutes(2), s_idleLimitInPurge = TimeSpan.FromSeconds(30);

    private readonly ConcurrentDictionary<long, Session> _sessions = new();
    private long _lastSession = core.Directory.Identity.OpenCount << 32;         // so that numbers differ between runs

    /// <summary>Sends a request to any node, including this one. Returns null if the node refuses or does not answer.</summary>
    /// <remarks>A session on this node ends if the token of its last request is cancelled.</remarks>
    public async Task<byte[]?> AskAsync(string nodeId, CopyRequest request, CancellationToken cancellationToken)
    {
        try
        {
            if (core.IsThisNode(nodeId))
                return await AnswerAsync(request, cancellationToken).ConfigureAwait(false);
            using PeerBuffer answer = await core.Network.SendAsync(
                nodeId, PeerService.ReplicaReads, PeerBuffer.Copy(request.Encode()), PeerPriority.Bulk, s_askLimit, cancellationToken)
                    .ConfigureAwait(false);
            return answer.Length == 0 ? null : answer.Span.ToArray();
        }
        catch (Exception error) when (error is ShardForgeException or IOException or InvalidDataException or ObjectDisposedException)
        {
            return null;
        }
    }

    /// <summary>Ends a session. If the request is lost, the session expires.</summary>
    public async Task EndAsync(string nodeId, long session) =>
        await ((Task)AskAsync(nodeId, new(CopyRequestKind.End, session), core.Stopping))
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

    public async ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) =>
        request.Peer.Purpose == HandshakePurpose.Link && CopyRequest.Decode(request.Payload.Span) is { } asked
            && await AnswerAsync(asked, cancellationToken).ConfigureAwait(false) is { } answer
            ? PeerReply.Copy(answer) : PeerReply.Empty;

    /// <summary>Ends the sessions that are abandoned or in the way of a purge, and all sessions once the node stops.</summary>
    public void EndIdle()
    {
        foreach ((long id, Session session) in _sessions)
        {
            if ((core.Stopping.IsCancellationRequested || session.IsOver) && _sessions.TryRemove(id, out _))
                session.Dispose();
        }
    }

    private async Task<byte[]?> AnswerAsync(CopyRequest request, CancellationToken cancellationToken)
    {
        // Reading the engine must not hold up the link's thread.
        await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
        bool isNew = request.Kind is CopyRequestKind.BeginCopy or CopyRequestKind.BeginHash or CopyRequestKind.BeginLocalHash;
        long id = isNew ? Interlocked.Increment(ref _lastSession) : request.Target;
        if ((isNew ? Begin(request) : _sessions.TryRemove(id, out Session? found) ? found : null) is not { } session)
            return null;
        byte[]? answer = null;
        try
        {
            answer = request.Kind switch
            {
                CopyRequestKind.BeginCopy => DescribeCopy(id, session, request.Index),
                CopyRequestKind.BeginHash or CopyRequestKind.BeginLocalHash => new MetadataWriter().Number(id).ToArray(),
                CopyRequestKind.Reach => await ReachAsync(session, cancellationToken).ConfigureAwait(false),
                CopyRequestKind.Next when session.Hash is { } hash => Hash(session, hash),
                CopyRequestKind.Next => await CopyAsync(session, cancellationToken).ConfigureAwait(false),
                CopyRequestKind.Judge or CopyRequestKind.Outvote => Judge(session, request),
                _ => null,
            };
            return answer;
        }
        finally
        {
            session.NoteUse(cancellationToken);
            if (answer is null || session.IsOver || !_sessions.TryAdd(id, session))
                session.Dispose();
            if (core.Stopping.IsCancellationRequested)
                EndIdle();
        }
    }

    private Session? Begin(CopyRequest request)
    {
        ShardId shard = new((int)request.Target);
        if (_sessions.Count >= SessionsMax || replicas.FindShard(shard) is not { Fault: null, Handle.Damage: null } replica
            || replicas.FindGroup(shard) is not { } group || group.LocalReplica != replica.Replica)
            return null;
        if (request.Kind == CopyRequestKind.BeginLocalHash && replica.EngineStatistics is { ColdBytes: > 0 })
            return null;
        if (request.Kind != CopyRequestKind.BeginCopy)
            return new Session(request.Kind, replica, group, replica.ReadAt(request.Index), pin: null);
        if (replica.Handle.Divergence is not null)
            return null;

        // The copy is of use only with the entries that follow it.
        Session session = new(request.Kind, replica, group, new ReplicaStateReader(), new LogPin(group));
        session.Reader.Open(replica.Handle, replica.AppliedShape);
        return session;
    }

    private byte[]? DescribeCopy(long id, Session session, LogIndex lowest)
    {
        // Each key's versions must arrive oldest first: if k@70 were flushed before k@50, a point read would stop at k@50 (R26).
        ReplicaStateRecord state = session.Reader.Begin(isDescending: true);
        if (state.AppliedIndex.Value == 0 || state.AppliedIndex < lowest
            || core.Directory.Log.Replicas.FirstOrDefault(each => each.Replica == session.Replica.Replica) is not IReplicaLog log)
            return null;
        ReadOnlyMemory<byte> configuration = log.ConfigurationAt(state.AppliedIndex);
        byte[] record = new byte[ReplicaStateRecord.Bytes];
        state.Write(record);

        // The log no longer knows the configuration of that index if a snapshot has just reset it.
        return log.CompactedIndex > state.AppliedIndex ? null
            : new MetadataWriter().Number(id).Bytes(record).Bytes(configuration.Span).Number(session.Replica.SizeEstimate).ToArray();
    }

    private async Task<byte[]?> CopyAsync(Session session, CancellationToken cancellationToken)
    {
        StorageBatch batch = new();
        session.Reader.Read(PartBytes, batch.Put);

        // A single large value may take longer than the reader waits. Later parts make up for the time that is cut off here.
        TimeSpan pause = core.Raft.SnapshotRate.Take(batch.Encoded.Length, Stopwatch.GetTimestamp());
        await Task.Delay(pause < s_reachLimit ? pause : s_reachLimit, cancellationToken).ConfigureAwait(false);
        return new MetadataWriter().Bytes(batch.Encoded).ToArray();
    }

    private static async Task<byte[]?> ReachAsync(Session session, CancellationToken cancellationToken)
    {
        // The leader fills the log up to the index with entries that have no command, which every build can apply.
        (IRaftGroup group, ReplicaStateReader reader) = (session.Group, session.Reader);
        byte[] empty = new byte[ShardEntry.HeaderBytes];
        ShardEntry.WriteHeader(empty, session.Replica.AppliedShape.Epoch, closed: default);
        LogIndex last = group.CommitIndex;
        if (group.Status is { IsLeader: true } status && group.HasRoom && reader.Index.Value - last.Value <= 2 * LeadMax)
        {
            while (last < reader.Index && group.TryPropose(status.Term, empty, out LogIndex appended))
                last = appended;
        }

        await ((Task)reader.Opened.WaitAsync(s_reachLimit, cancellationToken)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!reader.Opened.IsCompleted)
            return null;
        bool isOpen = await reader.Opened.ConfigureAwait(false);
        if (isOpen)
            session.Hash = new ReplicaHash(reader.Begin(isDescending: false).HistoryLimit, reader.Shape);
        return new MetadataWriter().Flag(isOpen).ToArray();
    }

    private static byte[] Hash(Session session, ReplicaHash hash)
    {
        long bytes = session.Reader.Read(4 * PartBytes, hash.Add);
        return new MetadataWriter().Number(bytes).Bytes(bytes == 0 ? hash.Result : []).ToArray();
    }

    private byte[]? Judge(Session session, CopyRequest request)
    {
        if (session.Hash is null)
            return null;
        EngineHandle hashed = session.Reader.Engine;
        hashed.Divergence = request.Verdict;
        if (request.Verdict is not { } verdict)
            return null;
        core.Logger.LogDiffers(core.NodeId, session.Replica.Shard, verdict);

        // A snapshot may have replaced the state that was hashed.
        if (request.Kind == CopyRequestKind.Outvote && !hashed.IsClosing)
            OutvotedReplica.Stop(session.Replica, hashed.Generation, verdict);
        return null;
    }

    private sealed class Session(CopyRequestKind kind, ShardReplica replica, IRaftGroup group, ReplicaStateReader reader, LogPin? pin)
        : IDisposable
    {
        private long _usedAt;
        private CancellationToken _readerGone;

        public ShardReplica Replica => replica;

        public IRaftGroup Group => group;

        public ReplicaStateReader Reader => reader;

        public ReplicaHash? Hash { get; set; }

        /// <summary>
        /// A session keeps every file that the replica had at its start. So it ends with its reader's link, and a background comparison,
        /// which may take hours and is repeated anyway, gives way to a purge. So does one whose reader has gone silent.
        /// </summary>
        public bool IsOver => _readerGone.IsCancellationRequested || IsIdleFor(s_idleLimit)
            || (replica.Versions.IsRewriting && (kind == CopyRequestKind.BeginLocalHash || IsIdleFor(s_idleLimitInPurge)));

        public void NoteUse(CancellationToken readerGone) => (_usedAt, _readerGone) = (Stopwatch.GetTimestamp(), readerGone);

        public void Dispose()
        {
            reader.Dispose();
            pin?.Dispose();
        }

        private bool IsIdleFor(TimeSpan limit) => Stopwatch.GetElapsedTime(_usedAt) > limit;
    }
}
