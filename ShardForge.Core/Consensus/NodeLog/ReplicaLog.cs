using System.Runtime.InteropServices;

namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// The in-memory state of one replica's part of the node log. It decides what each call changes, and queues the records for it.
/// </summary>
/// <remarks>
/// Each change is decided, applied in memory and queued in one critical section, so memory and disk see changes in the same order. A
/// replica's records get sequence numbers (tickets), and durability is tracked as the highest durable ticket.
/// <para>Term and vote become visible only when they are durable, because no response may rely on them earlier. Queued values already
/// constrain the next call.</para>
/// <para>This object's lock is taken before the queue's. Waiters' continuations run on other threads.</para>
/// </remarks>
internal sealed partial class ReplicaLog : IReplicaLog
{
    private readonly Lock _gate = new();
    private readonly NodeLog _log;
    private readonly PriorityQueue<TaskCompletionSource, long> _waiters = new();
    private readonly LogEntryQueue _entries = new();                        // [compacted + 1, last]
    private readonly List<PendingRecord> _outgoing = [];                    // empty between calls
    private readonly List<LogEntry> _configurations = [];                   // configuration entries among them, with cached payloads
    private LogEntryAllocator _blanks;
    private Term _term;                                                     // the last term queued, durable or not
    private ReplicaId _votedFor;
    private long _visibleTerm, _lastIndex, _durableIndex, _compactedIndex, _givenUpIndex, _entryBytes, _generation;
    private ulong _visibleVote;
    private Term _compactedTerm;
    private ReadOnlyMemory<byte> _compactedConfiguration;
    private long _lastTicket, _durableTicket, _hardStateTicket, _snapshotTicket;
    private bool _isRemoved;

    public ReplicaLog(NodeLog log, ReplicaId replica, ReadOnlyMemory<byte> descriptor, ReadOnlyMemory<byte> configuration)
    {
        _log = log;
        Replica = replica;
        Descriptor = descriptor;
        _compactedConfiguration = configuration;
        _term = new(1);
        _visibleTerm = 1;
        _generation = 1;
    }

    public ReplicaLog(NodeLog log, RecoveredReplica recovered) : this(
        log, recovered.Replica, recovered.Descriptor, recovered.CompactedConfiguration)
    {
        _term = recovered.Term;
        _votedFor = recovered.VotedFor;
        _visibleTerm = _term.Value;
        _visibleVote = _votedFor.Value;
        _generation = _sentGeneration = recovered.Generation;
        _compactedIndex = recovered.CompactedIndex;
        _compactedTerm = recovered.CompactedTerm;
        _lastIndex = _durableIndex = recovered.LastIndex;
        StateSegment = recovered.StateSegment;
        IsCreated = true;
        if (StateSegment is not null)
            StateSegment.LiveStateCount++;
        for (long index = _compactedIndex + 1; index <= _lastIndex; index++)
        {
            RecoveredEntry found = recovered.Entries[index];
            LogEntry entry = new LogEntry(this) { IsDurable = true }.Initialize(new(index), found.Term, found.Kind, found.PayloadBytes, 0);
            entry.SetPlace(found.Place, found.Parts);
            entry.Hold();
            _entries.Add(entry);
            _entryBytes += entry.PayloadBytes;
            if (found.Configuration is not null)
            {
                entry.Cache(found.Configuration);
                _log.AddCachedBytes(entry.PayloadBytes);
                _configurations.Add(entry);
            }
        }
    }

    public ReplicaId Replica { get; }

    public ReadOnlyMemory<byte> Descriptor { get; }

    /// <summary>Whether the replica's creation is durable.</summary>
    public bool IsCreated { get; private set; }

    public bool IsRemoved => Volatile.Read(ref _isRemoved);

    public Term Term => new(Volatile.Read(ref _visibleTerm));

    public ReplicaId VotedFor => new(Volatile.Read(ref _visibleVote));

    public LogIndex LastIndex => new(Volatile.Read(ref _lastIndex));

    public LogIndex DurableIndex => new(Volatile.Read(ref _durableIndex));

    public LogIndex CompactedIndex => new(Volatile.Read(ref _compactedIndex));

    public long EntryBytes => Volatile.Read(ref _entryBytes);

    public LogIndex GivenUpIndex => new(Volatile.Read(ref _givenUpIndex));

    public long Generation => Volatile.Read(ref _generation);

    public Exception? Failure => _log.Failure;

    public bool HasRoomForElections => _log.HasRoomForElections;

    public Action? DurableAdvanced { get; set; }

    public byte[]? SingleMemberConfiguration { get; set; }

    public NodeLog Node => _log;

    /// <summary>The replica's lock, for <see cref="AtomicAppend"/>, which holds the locks of several replicas.</summary>
    public Lock Gate => _gate;

    public Term LastTerm
    {
        get
        {
            lock (_gate)
                return TermAtLocked(_lastIndex) ?? default;
        }
    }

    public Term CompactedTerm
    {
        get
        {
            lock (_gate)
                return _compactedTerm;
        }
    }

    public ReadOnlyMemory<byte> CompactedConfiguration
    {
        get
        {
            lock (_gate)
                return _compactedConfiguration;
        }
    }

    public (LogIndex Index, ReadOnlyMemory<byte> Configuration) LastConfiguration
    {
        get
        {
            lock (_gate)
                return _configurations.Count > 0
                    ? (_configurations[^1].Index, _configurations[^1].Payload)
                    : (new(_compactedIndex), _compactedConfiguration);
        }
    }

    public ReadOnlyMemory<byte> ConfigurationAt(LogIndex index)
    {
        lock (_gate)
            return ConfigurationAtLocked(index.Value);
    }

    public Term? TermAt(LogIndex index)
    {
        lock (_gate)
            return TermAtLocked(index.Value);
    }

    public ValueTask SetHardStateAsync(Term term, ReplicaId votedFor, CancellationToken cancellationToken = default)
    {
        lock (_gate)
        {
            CheckUsableLocked();
            Invariant.Require(term >= _term);
            if (term == _term && (votedFor.IsNone || votedFor == _votedFor))
                return WaitLocked(_hardStateTicket, cancellationToken);         // nothing new; a vote is never cleared within its term
            Invariant.Require(term > _term || _votedFor.IsNone);
            _log.CheckRoom(isForCommands: false, 16);
            _hardStateTicket = SendLocked(LogRecordKind.HardState, LogBody.HardState(term, votedFor));
            _term = term;
            _votedFor = votedFor;
            return WaitLocked(_hardStateTicket, cancellationToken);
        }
    }

    public bool TryAppend(Term term, RaftEntryKind kind, ReadOnlyMemory<byte> payload, out LogIndex index)
    {
        index = default;
        lock (_gate)
        {
            CheckUsableLocked();
            if (term != _term)
                return false;
            _log.CheckRoom(isForCommands: kind == RaftEntryKind.Command, payload.Length);
            index = new(_lastIndex + 1);
            _outgoing.Clear();
            _outgoing.Add(RecordOf(index.Value, term, kind, payload, _lastTicket + 1));
            SendOutgoingLocked();
            return true;
        }
    }

    /// <summary>
    /// Builds the record for the next command without appending it. Returns false if the term differs, or if the group may have another
    /// member that could receive the entry.
    /// </summary>
    public bool TryPrepareAloneLocked(Term term, ReadOnlyMemory<byte> payload, out PendingRecord record)
    {
        record = default;
        if (_isRemoved || term != _term || SingleMemberConfiguration is not { } lone || _configurations is [.., { IsDurable: false }]
            || !ConfigurationAtLocked(_lastIndex).Span.SequenceEqual(lone))
        {
            return false;
        }

        _entries.Reserve(1);
        record = RecordOf(_lastIndex + 1, term, RaftEntryKind.Command, payload, _lastTicket + 1);
        return true;
    }

    /// <summary>Adds a prepared record's entry to the log, after the queue has accepted the record.</summary>
    public void NoteSentLocked(in PendingRecord record)
    {
        _lastTicket = record.Ticket;
        AddLocked(record.Entry!);
    }

    public ValueTask AppendAsync(
        LogIndex first, ReadOnlyMemory<ReplicaLogEntry> entries, LogIndex committed, CancellationToken cancellationToken = default)
    {
        lock (_gate)
        {
            CheckUsableLocked();
            if (entries.IsEmpty)
                return WaitLocked(_snapshotTicket, cancellationToken);
            if (first.Value < 1 || first.Value > _lastIndex + 1)
                throw new ArgumentOutOfRangeException(
                    nameof(first), first, $"The log of {Replica} ends at {_lastIndex}; entries must follow without a gap.");
            int count = entries.Length, at = 0;
            for (; at < count; at++)
            {
                long index = first.Value + at;
                if (index <= committed.Value || index <= _compactedIndex)
                    continue;
                if (index > _lastIndex)
                    break;
                if (TermAtLocked(index) != entries.Span[at].Term)
                    break;
            }

            // A gap here would mean that the caller's commit index covers entries that this log does not have.
            Invariant.Require(first.Value + at <= _lastIndex + 1);
            if (at < count)
            {
                CheckRoom(entries.Span[at..]);
                ReplaceTailLocked(first.Value + at, entries.Span[at..]);
            }

            long last = Math.Min(first.Value + count - 1, _lastIndex);
            return WaitLocked(TicketOfLocked(last), cancellationToken);
        }
    }

    public bool TryAppendNext(Term term, LogIndex previous, Term previousTerm, ReadOnlySpan<ReplicaLogEntry> entries)
    {
        lock (_gate)
        {
            CheckUsableLocked();
            if (term != _term || TermAtLocked(previous.Value) != previousTerm)
                return false;
            int at = 0;
            for (; at < entries.Length && previous.Value + 1 + at <= _lastIndex; at++)
            {
                if (TermAtLocked(previous.Value + 1 + at) != entries[at].Term)
                    return false;
            }

            if (at == entries.Length)
                return true;
            CheckRoom(entries[at..]);
            ReplaceTailLocked(_lastIndex + 1, entries[at..]);
            return true;
        }
    }

    public ValueTask WaitDurableAsync(LogIndex index, CancellationToken cancellationToken = default)
    {
        lock (_gate)
        {
            if (index.Value > _lastIndex)
                throw new ArgumentOutOfRangeException(nameof(index), index, $"The log of {Replica} ends at {_lastIndex}.");
            return WaitLocked(TicketOfLocked(index.Value), cancellationToken);
        }
    }

    public void Compact(LogIndex index)
    {
        lock (_gate)
        {
            CheckUsableLocked();
            if (index.Value <= _compactedIndex)
                return;
            Invariant.Require(index.Value <= _durableIndex);
            Term term = TermAtLocked(index.Value)!.Value;
            ReadOnlyMemory<byte> configuration = ConfigurationAtLocked(index.Value);
            List<LogEntry> released = FirstLocked(index.Value);
            SendLocked(LogRecordKind.CompactionMark, LogBody.CompactionMark(index, term, configuration.Span), released);
            DropFirstLocked(released.Count);
            _compactedTerm = term;
            _compactedConfiguration = configuration;
            Volatile.Write(ref _compactedIndex, index.Value);
        }
    }

    public ValueTask ResetToSnapshotAsync(
        LogIndex index, Term term, ReadOnlyMemory<byte> configuration, long generation, Func<LogIndex>? committed = null,
            CancellationToken cancellationToken = default)
    {
        lock (_gate)
        {
            CheckUsableLocked();
            // The state machine reads only committed entries, and under this lock, so anything committed after this check finds the log
            // reset.
            if (committed?.Invoke() >= index)
                return ValueTask.FromCanceled(new CancellationToken(canceled: true));
            Invariant.Require(generation > _sentGeneration);
            Invariant.Require(index.Value >= _compactedIndex);
            Invariant.Require(term <= _term);
            _log.CheckRoom(isForCommands: false, configuration.Length);
            bool keepsTail = index.Value <= _lastIndex && TermAtLocked(index.Value) == term;
            byte[] copy = configuration.ToArray();
            List<LogEntry> released = FirstLocked(keepsTail ? index.Value : _lastIndex);
            long ticket = SendLocked(LogRecordKind.Generation, LogBody.Generation(index, term, generation, keepsTail, copy), released);
            DropFirstLocked(released.Count);
            _sentGeneration = generation;
            _compactedTerm = term;
            _compactedConfiguration = copy;
            Volatile.Write(ref _compactedIndex, index.Value);
            if (!keepsTail)
                Volatile.Write(ref _lastIndex, index.Value);
            Volatile.Write(ref _durableIndex, Math.Clamp(_durableIndex, index.Value, _lastIndex));
            _snapshotTicket = ticket;
            return WaitLocked(ticket, cancellationToken);
        }
    }

    /// <summary>Makes a new log start after existing state. Call this before the first record, while the object is not shared.</summary>
    public void BeginWith(LogIndex index, Term term)
    {
        Invariant.Require(index.Value > 0 && term.Value > 0);
        _term = _compactedTerm = term;
        _visibleTerm = term.Value;
        _lastIndex = _durableIndex = _compactedIndex = index.Value;
    }

    /// <summary>Queues the record that creates the replica, and waits until it is durable.</summary>
    public ValueTask CreateAsync(CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            _log.CheckRoom(isForCommands: false, Descriptor.Length + _compactedConfiguration.Length);
            if (_compactedIndex > 0)
            {
                return WaitLocked(SendLocked(LogRecordKind.CarriedState, StateLocked()), cancellationToken);
            }

            return WaitLocked(
                SendLocked(LogRecordKind.ReplicaCreated, LogBody.ReplicaCreated(Descriptor.Span, _compactedConfiguration.Span)),
                cancellationToken);
        }
    }

    /// <summary>Queues the record that removes the replica. Every later change is refused.</summary>
    public ValueTask RemoveAsync(CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            CheckUsableLocked();
            List<LogEntry> released = FirstLocked(_lastIndex);
            long ticket = SendLocked(LogRecordKind.ReplicaRemoved, [], released);
            DropFirstLocked(released.Count);
            Volatile.Write(ref _compactedIndex, _lastIndex);
            _isRemoved = true;
            return WaitLocked(ticket, cancellationToken);
        }
    }

    // A new leader's no-op entry may use the reserve that commands may not, on followers as on the leader.
    private void CheckRoom(ReadOnlySpan<ReplicaLogEntry> entries)
    {
        bool areCommands = false;
        foreach (ReplicaLogEntry entry in entries)
            areCommands |= entry.Kind == RaftEntryKind.Command;
        _log.CheckRoom(areCommands, PayloadBytes(entries));
    }

    private static long PayloadBytes(ReadOnlySpan<ReplicaLogEntry> entries)
    {
        long bytes = 0;
        foreach (ReplicaLogEntry entry in entries)
            bytes += entry.Payload.Length;
        return bytes;
    }

    private void CheckUsableLocked()
    {
        if (_log.Failure is { } failure)
            GroupCommit.Throw(failure);
        if (_isRemoved)
            throw new InvalidOperationException($"The log of replica {Replica} was removed.");
    }

    // The ticket that makes the log durable up to an index: that of its entry, or of the snapshot that covers it.
    private long TicketOfLocked(long index) =>
        index <= _compactedIndex ? _snapshotTicket : Math.Max(_snapshotTicket, _entries[index - _compactedIndex - 1].Ticket);

    private Term? TermAtLocked(long index) =>
        index > _compactedIndex && index <= _lastIndex
            ? _entries[index - _compactedIndex - 1].Term : index == _compactedIndex ? _compactedTerm
            : null;

    private ReadOnlyMemory<byte> ConfigurationAtLocked(long index)
    {
        for (int i = _configurations.Count - 1; i >= 0; i--)
        {
            if (_configurations[i].Index.Value <= index)
                return _configurations[i].Payload;
        }

        return _compactedConfiguration;
    }

    // Queues all records of one call together, so that they share an fsync. Memory is updated once the queue has accepted them.
    private void ReplaceTailLocked(long first, ReadOnlySpan<ReplicaLogEntry> entries)
    {
        List<LogEntry> released = [];
        long ticket = _lastTicket;
        _outgoing.Clear();                                                  // a call that broke an invariant may have left some
        if (first <= _lastIndex)
        {
            Invariant.Require(first > _compactedIndex);
            for (long index = first; index <= _lastIndex; index++)
                released.Add(_entries[index - _compactedIndex - 1]);
            _outgoing.Add(new PendingRecord
            {
                Owner = this,
                Kind = LogRecordKind.Truncation,
                Ticket = ++ticket,
                Body = LogBody.Truncation(new(first - 1)),
                Released = released
            });
        }

        // Small payloads share one array, because they have the same lifetime.
        long bytes = PayloadBytes(entries);
        byte[]? shared = bytes <= 64 * 1024 ? new byte[bytes] : null;
        int at = 0;
        for (int i = 0; i < entries.Length; i++)
        {
            ReadOnlyMemory<byte> payload = entries[i].Payload;
            Memory<byte> copy = shared is null ? new byte[payload.Length] : shared.AsMemory(at, payload.Length);
            payload.CopyTo(copy);
            at += payload.Length;
            _outgoing.Add(RecordOf(first + i, entries[i].Term, entries[i].Kind, copy, ++ticket));
        }

        SendOutgoingLocked();
    }

    private PendingRecord RecordOf(long index, Term term, RaftEntryKind kind, ReadOnlyMemory<byte> payload, long ticket)
    {
        Invariant.Require(term <= _term);
        LogEntry entry = _blanks.Take(this).Initialize(new(index), term, kind, payload.Length, ticket);
        entry.Cache(payload);
        if (kind == RaftEntryKind.Configuration)
            _configurations.EnsureCapacity(_configurations.Count + _outgoing.Count + 1);
        return new PendingRecord { Owner = this, Kind = LogRecordKind.Entry, Ticket = ticket, Entry = entry };
    }

    private void SendOutgoingLocked()
    {
        try
        {
            // Allocate first: once the queue has accepted the records, adding them in memory must not fail.
            _entries.Reserve(_outgoing.Count);
            _log.Send(CollectionsMarshal.AsSpan(_outgoing));
            _lastTicket += _outgoing.Count;
            foreach (PendingRecord record in _outgoing)
            {
                if (record.Kind == LogRecordKind.Truncation)
                    DropLastLocked(record.Released!.Count);
                else
                    AddLocked(record.Entry!);
            }
        }
        finally
        {
            _outgoing.Clear();
        }
    }

    private void AddLocked(LogEntry entry)
    {
        Invariant.Check(entry.Index.Value == _lastIndex + 1);
        Invariant.Check(TermAtLocked(_lastIndex) is not { } before || before <= entry.Term);
        _log.AddCachedBytes(entry.PayloadBytes);
        Volatile.Write(ref _entryBytes, _entryBytes + entry.PayloadBytes);
        _entries.Add(entry);
        if (entry.Kind == RaftEntryKind.Configuration)
            _configurations.Add(entry);
        Volatile.Write(ref _lastIndex, entry.Index.Value);
    }

    private void DropLastLocked(int count)
    {
        long lastKept = _lastIndex - count;
        Volatile.Write(ref _durableIndex, Math.Min(_durableIndex, lastKept));
        Volatile.Write(ref _lastIndex, lastKept);
        for (int i = 0; i < count; i++)
            DropLocked(_entries.RemoveLast());
        ForgetDroppedConfigurationsLocked();
    }

    // Lists the entries up to an index. The caller drops them from memory; their disk space is released when its record is durable.
    private List<LogEntry> FirstLocked(long last)
    {
        List<LogEntry> first = [];
        while (first.Count < _entries.Count && _entries[first.Count].Index.Value <= last)
            first.Add(_entries[first.Count]);
        return first;
    }

    private void DropFirstLocked(int count)
    {
        for (int i = 0; i < count; i++)
            DropLocked(_entries.RemoveFirst());
        ForgetDroppedConfigurationsLocked();
    }

    // The record is queued already, so this must not allocate, not even a delegate.
    private void ForgetDroppedConfigurationsLocked()
    {
        for (int i = _configurations.Count - 1; i >= 0; i--)
        {
            if (_configurations[i].IsDropped)
                _configurations.RemoveAt(i);
        }
    }

    private void DropLocked(LogEntry entry)
    {
        entry.Drop();
        Volatile.Write(ref _entryBytes, _entryBytes - entry.PayloadBytes);
        // Until the entry is durable, the log thread still needs its payload.
        if (entry.IsDurable)
            _log.AddCachedBytes(-entry.Evict());
    }

    private long SendLocked(LogRecordKind kind, byte[] body, IReadOnlyList<LogEntry>? released = null, bool isOwn = false)
    {
        PendingRecord record = new() { Owner = this, Kind = kind, Ticket = _lastTicket + 1, Body = body, Released = released };
        _log.Send(new ReadOnlySpan<PendingRecord>(in record), isOwn);
        return ++_lastTicket;
    }

    private ValueTask WaitLocked(long ticket, CancellationToken cancellationToken)
    {
        if (_log.Failure is { } failure)
            GroupCommit.Throw(failure);
        if (ticket <= _durableTicket)
            return ValueTask.CompletedTask;
        TaskCompletionSource waiter = new(TaskCreationOptions.RunContinuationsAsynchronously);
        _waiters.Enqueue(waiter, ticket);
        return new ValueTask(cancellationToken.CanBeCanceled ? waiter.Task.WaitAsync(cancellationToken) : waiter.Task);
    }
}
