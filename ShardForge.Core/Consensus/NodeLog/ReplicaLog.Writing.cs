namespace ShardForge.Consensus.NodeLog;

/// <summary>The log thread's side of a replica: publishes records once they are durable, and rewrites old ones to free segments.</summary>
internal sealed partial class ReplicaLog
{
    private long _sentGeneration = 1;
    private bool _isCarried;
    private long _toldTicket;               // log thread only

    /// <summary>The segment with the replica's latest state record. Only the log thread uses this.</summary>
    public LogSegment? StateSegment { get; set; }

    /// <summary>
    /// The number of the last batch that deferred a record of this replica, and must therefore defer its later ones. Only the log thread
    /// uses this.
    /// </summary>
    public long DeferredIn { get; set; }

    /// <summary>
    /// Publishes a record that has become durable. Satisfied waiters are added to <paramref name="due"/> for the caller to complete.
    /// </summary>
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
                due.Add(waiter);
                _waiters.Dequeue();
            }
        }
    }

    /// <summary>Calls the durability callback once for each batch. The log thread calls this outside all locks.</summary>
    public void NotifyDurable()
    {
        if (_toldTicket == _durableTicket)
            return;
        _toldTicket = _durableTicket;
        DurableAdvanced?.Invoke();
    }

    /// <summary>Evicts a durable entry's payload from the cache. Live configuration entries are never evicted.</summary>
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

    /// <summary>Removes all waiters when the log has stopped, for the caller to fail outside the lock.</summary>
    public void TakeWaiters(List<TaskCompletionSource> waiters)
    {
        lock (_gate)
        {
            waiters.EnsureCapacity(waiters.Count + _waiters.Count);
            while (_waiters.TryDequeue(out TaskCompletionSource? waiter, out _))
                waiters.Add(waiter);
        }
    }

    /// <summary>Writes the replica's state again at the end of the log, so that its old segment can be freed (R30).</summary>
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

    /// <summary>Writes the ids of removed replicas again. This is called on the node's pseudo-replica.</summary>
    public void CarryRemovedIds(IReadOnlyCollection<ReplicaId> ids)
    {
        // Recovery does not reassemble fragments of the node's own records, so keep each one too short to be fragmented.
        const int IdsPerRecord = 100;
        lock (_gate)
        {
            foreach (ReplicaId[] some in ids.Chunk(IdsPerRecord))
                SendLocked(LogRecordKind.RemovedIds, LogBody.RemovedIds(some), isOwn: true);
        }
    }

    /// <summary>Returns this replica's last entry in the segments that exceed the log's budget, or null if it has none there.</summary>
    /// <param name="lastSegment">The number of the last segment that should be freed.</param>
    /// <param name="givesUp">Whether to stop retaining those entries for lagging members.</param>
    public LogIndex? LastEntryInSegments(long lastSegment, bool givesUp)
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

    /// <summary>Adds to <paramref name="found"/> the entries that lie wholly or partly in a segment.</summary>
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

    /// <summary>Queues a copy of a durable entry for the end of the log, unless the entry was dropped meanwhile.</summary>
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
