namespace ShardForge.Consensus.NodeLog;

/// <summary>What the log thread does with a replica: makes records count once they are durable, carries and rewrites old ones.</summary>
internal sealed partial class ReplicaLog
{
    private long _sentGeneration = 1;
    private bool _isCarried;
    private long _toldTicket;               // log thread only

    /// <summary>Where the record that last told the whole state lies. Log thread only.</summary>
    public LogSegment? StateSegment { get; set; }

    /// <summary>Number of the batch in which a record of this replica had to wait, so its later ones wait too. Log thread only.</summary>
    public long DeferredIn { get; set; }

    /// <summary>A record is durable. Waiters that are due are added, not completed.</summary>
    public void OnDurable(in PendingRecord record, List<TaskCompletionSource> due)
    {
        lock (_gate)
        {
            switch (record.Kind)
            {
                case LogRecordKind.Entry:
                    OnEntryDurableLocked(record);
                    break;
                case LogRecordKind.RewrittenEntry:
                    record.Entry!.Release();
                    record.Entry.SetPlace(record.Place, record.Parts?.ToArray());
                    record.Entry.Hold();
                    break;
                case LogRecordKind.HardState:
                    LogBody.TryReadHardState(record.Body, out Term term, out ReplicaId votedFor);
                    Volatile.Write(ref _visibleVote, votedFor.Value);
                    Volatile.Write(ref _visibleTerm, term.Value);
                    break;
                case LogRecordKind.Generation:
                    LogBody.TryReadGeneration(record.Body, out _, out _, out long generation, out _, out _);
                    Volatile.Write(ref _generation, generation);
                    break;
                case LogRecordKind.ReplicaCreated:
                    IsCreated = true;
                    break;
                case LogRecordKind.CarriedState:
                    IsCreated = true;       // a log that begins with a state has no other record of its creation
                    _isCarried = false;
                    break;
            }

            if (record.Released is not null)
            {
                foreach (LogEntry entry in record.Released)
                    entry.Release();
            }

            Invariant.Check(record.Ticket == _durableTicket + 1);
            _durableTicket = record.Ticket;
            while (_waiters.TryPeek(out TaskCompletionSource? waiter, out long ticket) && ticket <= _durableTicket)
            {
                _waiters.Dequeue();
                due.Add(waiter);
            }
        }
    }

    /// <summary>Whatever was in the batch is durable: tells who listens, once a batch. Log thread only, off all locks.</summary>
    public void TellDurable()
    {
        if (_toldTicket == _durableTicket)
            return;
        _toldTicket = _durableTicket;
        DurableRose?.Invoke();
    }

    /// <summary>Gives up the bytes of a durable entry, unless it is a configuration, which is always at hand.</summary>
    public void Evict(LogEntry entry)
    {
        lock (_gate)
            EvictLocked(entry);
    }

    private void EvictLocked(LogEntry entry)
    {
        if (entry.Kind != RaftEntryKind.Configuration || entry.IsDropped)
            _log.AddCachedBytes(-entry.Evict());
    }

    /// <summary>The log ended: whoever still waits is told by the caller, off the lock.</summary>
    public void TakeWaiters(List<TaskCompletionSource> waiters)
    {
        lock (_gate)
        {
            while (_waiters.TryDequeue(out TaskCompletionSource? waiter, out _))
                waiters.Add(waiter);
        }
    }

    /// <summary>Tells the whole state again, further on (R30).</summary>
    public void CarryState()
    {
        lock (_gate)
        {
            if (_isCarried || _isRemoved)
                return;
            SendLocked(LogRecordKind.CarriedState, StateLocked(), isOwn: true);
            _isCarried = true;
        }
    }

    private byte[] StateLocked() =>
        LogBody.CarriedState(new(_term, _votedFor, new(_lastIndex), new(_compactedIndex), _compactedTerm, _sentGeneration, Descriptor,
            _compactedConfiguration));

    /// <summary>For the replica that stands for the node: tells the ids of removed replicas again.</summary>
    public void CarryRemovedIds(IReadOnlyCollection<ReplicaId> ids)
    {
        // Records of the node are not put together again where they were cut, so none is long enough for that.
        const int IdsPerRecord = 100;
        lock (_gate)
        {
            foreach (ReplicaId[] some in ids.Chunk(IdsPerRecord))
                SendLocked(LogRecordKind.RemovedIds, LogBody.RemovedIds(some), isOwn: true);
        }
    }

    /// <summary>The log is over its budget. Tells the last entry of this replica that holds it, in segments up to a number; null:
    /// none does.</summary>
    /// <param name="lastSegment">The last of the segments that should go.</param>
    /// <param name="givesUp">Whether those entries are no longer kept for members that are behind.</param>
    public LogIndex? AskFor(long lastSegment, bool givesUp)
    {
        lock (_gate)
        {
            for (int i = _entries.Count - 1; i >= 0; i--)
            {
                if (!_entries[i].IsDurable || _entries[i].Place.Segment.Number > lastSegment)
                    continue;
                if (givesUp)
                    Volatile.Write(ref _givenUpIndex, Math.Max(_givenUpIndex, _entries[i].Index.Value));
                return _entries[i].Index;
            }

            return null;
        }
    }

    /// <summary>Adds the entries that lie in a segment, wholly or in part.</summary>
    public void FindEntriesIn(LogSegment segment, Queue<LogEntry> found)
    {
        lock (_gate)
        {
            for (int i = 0; i < _entries.Count; i++)
            {
                if (_entries[i].LiesIn(segment))
                    found.Enqueue(_entries[i]);
            }
        }
    }

    /// <summary>Writes a durable entry again, further on; not where it was dropped meanwhile.</summary>
    public void Rewrite(LogEntry entry, ReadOnlyMemory<byte> payload)
    {
        Invariant.Require(payload.Length == entry.PayloadBytes);
        lock (_gate)
        {
            if (entry.IsDropped)
                return;
            PendingRecord record = new()
            {
                Owner = this,
                Kind = LogRecordKind.RewrittenEntry,
                Ticket = _lastTicket + 1,
                Entry = entry,
                Body = LogBody.Entry(entry.Index, entry.Term, entry.Kind, payload.Span),
            };
            _log.Send(new ReadOnlySpan<PendingRecord>(in record), isOwn: true);
            _lastTicket++;
        }
    }

    private void OnEntryDurableLocked(in PendingRecord record)
    {
        LogEntry entry = record.Entry!;
        entry.SetPlace(record.Place, record.Parts?.ToArray());
        entry.Hold();
        entry.IsDurable = true;
        if (entry.IsDropped)
            _log.AddCachedBytes(-entry.Evict());
        else if (entry.Index.Value > _durableIndex)
            Volatile.Write(ref _durableIndex, entry.Index.Value);
    }
}
