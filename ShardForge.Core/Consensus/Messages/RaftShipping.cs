using ShardForge.Common;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Network;

namespace ShardForge.Consensus.Messages;

/// <summary>
/// Batches the one-way messages of all groups of a node. Each <em>send pass</em> produces one message (shipment) for each target node.
/// </summary>
/// <remarks><code>
/// proposals, commits ──┐
/// acknowledgements   ──┼──► send pass, on the thread pool ──► one message for each node ──► IRaftLink
/// heartbeats         ──┘
/// </code>
/// A pass waits at the back of the thread pool's queue, so batches grow with the load. This matters because one message costs as much CPU
/// as many entries.
/// <para>Any thread may add work, and one pass runs at a time. Nothing is sent or read from the log under the lock.</para>
/// </remarks>
internal sealed class RaftShipping(IRaftLink link, RaftNodeOptions options) : IThreadPoolWorkItem, DeferredWakes.IWakeable
{
    /// <summary>The size limit of a message. The link would split a longer one into frames, and let small messages overtake it.</summary>
    private const int MessageBytesMax = 60 * 1024;

    /// <summary>The largest part that fits into a message of the normal size limit.</summary>
    public const int PartBytesMax = MessageBytesMax - RaftShipment.HeaderBytes;

    private readonly Lock _gate = new();
    private readonly Dictionary<string, PeerBuffer> _open = new(StringComparer.Ordinal);       // by node, during a pass
    private List<EntrySender> _senders = [], _sendersNow = [];
    private List<AppendAck> _taken = [], _takenNow = [];
    private List<HeartbeatItem> _beats = [], _beatsNow = [];
    private bool _isQueued;

    /// <summary>The loop that has last brought entries to this node. The work that follows their fsync goes there too.</summary>
    public EventLoop? Loop { get; set; }

    /// <summary>Queues a leader that may have something to send. The leader is visited once in a pass, however often it is added.</summary>
    public void Add(EntrySender sender)
    {
        if (sender.TryMarkQueued())
            AddTo(ref _senders, sender);
    }

    public void AddAck(in AppendAck note) => AddTo(ref _taken, note);

    public void AddHeartbeat(in HeartbeatItem note) => AddTo(ref _beats, note);

    void IThreadPoolWorkItem.Execute()
    {
        lock (_gate)
        {
            (_beats, _beatsNow) = (_beatsNow, _beats);
            (_senders, _sendersNow) = (_sendersNow, _senders);
            (_taken, _takenNow) = (_takenNow, _taken);
        }

        try
        {
            SendAll();
        }
        catch (Exception error)
        {
            // The messages count as lost on the link. A leader that was not visited is still marked as queued, so it has to stay queued.
            _open.Clear();
            foreach (EntrySender sender in _sendersNow)
            {
                if (sender.IsQueued)
                    AddTo(ref _senders, sender);
            }

            if (error is not OutOfMemoryException)
                RaftLogMessages.ShippingFailed(options.Logger, error);
        }

        _sendersNow.Clear();
        _takenNow.Clear();
        _beatsNow.Clear();
        lock (_gate)
        {
            _isQueued = _senders.Count > 0 || _taken.Count > 0 || _beats.Count > 0;
            if (!_isQueued)
                return;
        }

        WakeForWork();
    }

    private void SendAll()
    {
        // Send heartbeats first and in their own messages. Behind other traffic they could be late enough to cause needless elections.
        foreach (HeartbeatItem note in _beatsNow)
            RaftShipment.WriteBeat(For(note.NodeId, RaftShipment.PartHeaderBytes + RaftShipment.BeatBytes, isUrgent: true), note);
        SendOpen(isUrgent: true);
        foreach (AppendAck note in _takenNow)
            RaftShipment.WriteAck(
                For(note.NodeId, RaftShipment.PartHeaderBytes + RaftShipment.AckBytes), note.Header, note.Last, note.HasRoom);
        foreach (EntrySender sender in _sendersNow)
            sender.Ship(this);
        SendOpen(isUrgent: false);
    }

    // The list is passed by reference because a pass swaps the lists under the lock.
    private void AddTo<T>(ref List<T> list, T item)
    {
        lock (_gate)
        {
            FullHeap.Retry((list, item), static given => given.list.Add(given.item));
            if (_isQueued)
                return;
            _isQueued = true;
        }

        if (!DeferredWakes.TryDefer(this))
            WakeForWork();
    }

    public void WakeForWork() => EventLoop.Queue(this, Loop);

    /// <summary>Adds entries for a follower to the current pass.</summary>
    public void Write(string nodeId, in RaftHeader header, in RaftAppendHead head, ReadOnlySpan<ReplicaLogEntry> entries) =>
        RaftShipment.WriteEntries(For(nodeId, RaftShipment.BytesOf(entries)), header, head, entries);

    // Returns the open message for a node, after sending the previous one if the part would not fit.
    private PeerBuffer For(string nodeId, int partBytes, bool isUrgent = false)
    {
        if (_open.TryGetValue(nodeId, out PeerBuffer? message))
        {
            if (message.Length + partBytes <= MessageBytesMax)
                return message;
            Send(nodeId, message, isUrgent);
        }

        return _open[nodeId] = RaftShipment.Create(partBytes, options.DurableLogEnd);
    }

    private void SendOpen(bool isUrgent)
    {
        foreach ((string nodeId, PeerBuffer message) in _open)
            Send(nodeId, message, isUrgent);
        _open.Clear();
    }

    // A dropped message is detected as a stall, after which the leader probes the follower.
    private void Send(string nodeId, PeerBuffer message, bool isUrgent) => link.TrySend(nodeId, message, isUrgent);
}
