namespace ShardForge.Consensus.NodeLog;

/// <summary>One replica's part of the node log: its entries, hard state (term and vote), compaction mark and generation.</summary>
/// <remarks>
/// <para>Any thread may read the properties. Changes to one replica are serialized by its lock, which is held only for work in memory. The
/// returned task waits for durability, and group commit completes it outside the lock.</para>
/// <para>After a failed fsync (R35), every waiter fails with <see cref="IOException"/>, <see cref="Failure"/> is set, and every later
/// change throws.</para>
/// <para>Invariants: compacted &lt;= durable &lt;= last; terms never decrease along the log; the current term is at least the last entry's
/// term.</para>
/// </remarks>
internal interface IReplicaLog
{
    ReplicaId Replica { get; }

    Term Term { get; }

    /// <summary>The replica that this one voted for in <see cref="Term"/>, or the default id if it has not voted.</summary>
    ReplicaId VotedFor { get; }

    /// <summary>The index of the last entry. If there are no entries, this is the compacted index, which is 0 in a new log.</summary>
    LogIndex LastIndex { get; }

    Term LastTerm { get; }

    /// <summary>The index up to which entries are fsynced.</summary>
    LogIndex DurableIndex { get; }

    /// <summary>The last compacted entry. The state machine's durable state covers everything up to it.</summary>
    LogIndex CompactedIndex { get; }

    Term CompactedTerm { get; }

    /// <summary>
    /// Entries up to this index must not be retained for lagging members, because the node log is over its budget and holds too much live
    /// data to rewrite (R30).
    /// </summary>
    LogIndex GivenUpIndex { get; }

    /// <summary>The total payload size of the entries that are not compacted.</summary>
    long EntryBytes { get; }

    /// <summary>The encoded configuration of the group at <see cref="CompactedIndex"/>.</summary>
    ReadOnlyMemory<byte> CompactedConfiguration { get; }

    /// <summary>
    /// The last configuration entry, committed or not, with its index. If there is none, this is the compacted configuration.
    /// </summary>
    (LogIndex Index, ReadOnlyMemory<byte> Configuration) LastConfiguration { get; }

    /// <summary>The encoded configuration in effect at an index, which must be at least <see cref="CompactedIndex"/>.</summary>
    ReadOnlyMemory<byte> ConfigurationAt(LogIndex index);

    /// <summary>The current generation of the replica's storage engine directory (R33).</summary>
    long Generation { get; }

    /// <summary>The error that stopped the log, or null while it is healthy.</summary>
    Exception? Failure { get; }

    /// <summary>
    /// Whether the log has space for the writes of an election (R34). This is false once the disk is full and half of the log's reserve is
    /// used. No replica should then campaign, vote or change its term, because the rest is for elections in progress and for the compaction
    /// marks that free segments.
    /// </summary>
    bool HasRoomForElections { get; }

    /// <summary>
    /// The term of the entry at <paramref name="index"/>, which may be the compacted index. Returns null before that index and after the
    /// last entry.
    /// </summary>
    Term? TermAt(LogIndex index);

    /// <summary>
    /// Writes term and vote as one record, which is durable when the task completes. The term never decreases, and a vote never changes
    /// within a term.
    /// </summary>
    ValueTask SetHardStateAsync(Term term, ReplicaId votedFor, CancellationToken cancellationToken = default);

    /// <summary>
    /// Appends an entry on the leader and queues it for writing. Returns false unless <paramref name="term"/> is the current term. The log
    /// keeps a reference to the payload, so never change it afterwards.
    /// </summary>
    bool TryAppend(Term term, RaftEntryKind kind, ReadOnlyMemory<byte> payload, out LogIndex index);

    /// <summary>
    /// Appends entries on a follower, copying their payloads. Entries at or below <paramref name="committed"/>, or already present with the
    /// same term, are skipped. The log is truncated only at the first conflict of terms. The task completes when the entries are durable.
    /// </summary>
    ValueTask AppendAsync(
        LogIndex first, ReadOnlyMemory<ReplicaLogEntry> entries, LogIndex committed, CancellationToken cancellationToken = default);

    /// <summary>
    /// The follower's fast path for pipelined entries: atomically checks term and position, and appends copies of the entries that are new.
    /// The call never truncates or waits; <see cref="DurableAdvanced"/> reports durability.
    /// </summary>
    /// <param name="term">The sending leader's term.</param>
    /// <param name="previous">The index of the entry before the new ones.</param>
    /// <param name="previousTerm">The term of that entry.</param>
    /// <param name="entries">The entries. If there are none, only the consistency check is done.</param>
    /// <returns>False, with nothing changed, if the log is in another term or does not match.</returns>
    bool TryAppendNext(Term term, LogIndex previous, Term previousTerm, ReadOnlySpan<ReplicaLogEntry> entries);

    /// <summary>
    /// Called on the log thread after each fsync that made records of this replica durable, and must return quickly. Set it once, before
    /// the first append.
    /// </summary>
    Action? DurableAdvanced { get; set; }

    /// <summary>The current configuration if this replica is its only member, or null otherwise. The group keeps it up to date.</summary>
    byte[]? SingleMemberConfiguration { get; set; }

    /// <summary>Completes when everything up to <paramref name="index"/> is durable.</summary>
    ValueTask WaitDurableAsync(LogIndex index, CancellationToken cancellationToken = default);

    /// <summary>
    /// Reads entries from <paramref name="first"/> up to <paramref name="last"/> or <paramref name="bytesMax"/> of payload, but at least
    /// one. Recent entries come from the cache, and others from segments. Throws <see cref="ArgumentOutOfRangeException"/> for a compacted
    /// index or one after the last entry.
    /// </summary>
    ReplicaLogLease Read(LogIndex first, LogIndex last, long bytesMax);

    /// <summary>
    /// Evicts the cached payloads of durable entries up to <paramref name="index"/>, which are unlikely to be read again. They remain
    /// readable from disk.
    /// </summary>
    void EvictPayloads(LogIndex index);

    /// <summary>
    /// Counts the entries from <paramref name="first"/> up to <paramref name="last"/> that fit both limits, but at least one. Throws like
    /// <see cref="Read"/>.
    /// </summary>
    int CountWithin(LogIndex first, LogIndex last, long bytesMax, int countMax);

    /// <summary>
    /// Discards the entries up to <paramref name="index"/>, which must be durable, by queuing a compaction mark with term and
    /// configuration. The call does not wait; no segment is freed before the mark is durable.
    /// </summary>
    void Compact(LogIndex index);

    /// <summary>
    /// Resets the log to start after a snapshot. Later entries are kept only if the entry at <paramref name="index"/> has
    /// <paramref name="term"/>. The new <paramref name="generation"/> is current once the record is durable, when the task completes.
    /// </summary>
    /// <param name="index">The last index that the snapshot includes.</param>
    /// <param name="term">The term of that entry.</param>
    /// <param name="configuration">The encoded configuration at that index.</param>
    /// <param name="generation">A number above all generations recorded so far.</param>
    /// <param name="committed">Returns the index up to which entries may have been applied, and is called atomically with the reset. If
    /// that is at least <paramref name="index"/>, the state would move backwards, so the task is cancelled and nothing changes. Pass null
    /// if nothing can have been applied.</param>
    /// <param name="cancellationToken">Stops the wait.</param>
    ValueTask ResetToSnapshotAsync(
        LogIndex index, Term term, ReadOnlyMemory<byte> configuration, long generation, Func<LogIndex>? committed = null,
            CancellationToken cancellationToken = default);
}

/// <summary>A log entry as it is passed to and from a replica's log.</summary>
internal readonly record struct ReplicaLogEntry(Term Term, RaftEntryKind Kind, ReadOnlyMemory<byte> Payload);

/// <summary>Entries read from a log. Their payloads are valid until the lease is disposed.</summary>
internal abstract class ReplicaLogLease : IDisposable
{
    public abstract LogIndex First { get; }

    public abstract ReadOnlyMemory<ReplicaLogEntry> Entries { get; }

    public abstract void Dispose();
}

/// <summary>A request that a replica compact its log up to an index, to bring the node log within its budget.</summary>
internal readonly record struct WantedCompaction(ReplicaId Replica, LogIndex UpTo);
