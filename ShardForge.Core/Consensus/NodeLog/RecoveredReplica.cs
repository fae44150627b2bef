using System.Buffers;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Rebuilds one replica's log state from its records during recovery.</summary>
/// <remarks>
/// The node log may start in the middle of a replica's life, because older records were dropped or copied further on as carried state and
/// rewritten entries. Until a state record is found, the first index is unknown, and gaps may still be filled. No gap may remain at the
/// end.
/// </remarks>
internal sealed class RecoveredReplica(ReplicaId replica, Action<ReplicaId, ReadOnlySpan<byte>>? commandFound)
{
    private bool _isTold;                                                   // a creation or carried-state record was found
    private long? _last;
    private LogFragments? _fragments;

    public ReplicaId Replica => replica;

    public Term Term { get; private set; }

    public ReplicaId VotedFor { get; private set; }

    public long CompactedIndex { get; private set; }

    public Term CompactedTerm { get; private set; }

    public byte[] CompactedConfiguration { get; private set; } = [];

    public long Generation { get; private set; }

    public byte[] Descriptor { get; private set; } = [];

    public bool IsRemoved { get; private set; }

    public LogSegment? StateSegment { get; private set; }

    public long LastIndex => _last ?? CompactedIndex;

    public Dictionary<long, RecoveredEntry> Entries { get; } = [];

    /// <summary>Replays a record. Throws <see cref="CorruptionException"/> if it contradicts the earlier ones.</summary>
    public void Apply(in LogRecordView record, RecordLocation place)
    {
        if (record.Kind == LogRecordKind.Fragment)
        {
            ApplyFragment(record, place);
            return;
        }

        // A whole record after some fragments means that the remaining fragments were lost in a crash, so discard them (R29).
        _fragments = null;
        Apply(record.Kind, record.Body, place, parts: null);
    }

    /// <summary>Checks, after the last record, that the state and all entries were found.</summary>
    public void Complete(string directory)
    {
        if (IsRemoved)
            return;
        if (!_isTold)
            throw new CorruptionException(directory, 0, $"the log has records of replica {replica}, but no record of its state.");
        for (long index = CompactedIndex + 1; index <= LastIndex; index++)
        {
            if (!Entries.ContainsKey(index))
                throw new CorruptionException(
                    directory, 0, $"entry {index} of replica {replica} is missing; the log has {CompactedIndex + 1} to {LastIndex}.");
        }

        if (LastIndex > CompactedIndex && Entries[LastIndex].Term > Term)
            throw new CorruptionException(
                directory, 0, $"the last entry of replica {replica} has term {Entries[LastIndex].Term}, above the replica's term {Term}.");
    }

    private static CorruptionException Wrong(RecordLocation place, string reason) => new(place.Segment.Path, place.Offset, reason);

    private void ApplyFragment(in LogRecordView record, RecordLocation place)
    {
        if (!LogBody.TryReadFragment(record.Body, out int totalBytes, out int at, out LogRecordKind kind))
            throw Wrong(place, $"a fragment of a record of {replica} cannot be read.");
        ReadOnlySpan<byte> part = record.Body[LogFormat.FragmentHeadBytes..];
        if (at == 0)
            _fragments = new LogFragments(totalBytes, kind);
        else if (_fragments is null && _last is null && !_isTold)
            return;                                                         // the first fragment was in a freed segment
        if (_fragments is null || !_fragments.TryAdd(totalBytes, at, kind, part, place))
            throw Wrong(place, $"the fragment at byte {at:N0} of a record of {replica} does not follow the previous one.");
        if (!_fragments.IsComplete)
            return;
        LogFragments whole = _fragments;
        _fragments = null;
        Apply(kind, whole.Body, whole.Parts[0], [.. whole.Parts]);
    }

    private void Apply(LogRecordKind kind, ReadOnlySpan<byte> body, RecordLocation place, RecordLocation[]? parts)
    {
        bool isRead;
        if (IsRemoved)
            throw Wrong(place, $"a record of replica {replica}, which was removed before.");
        switch (kind)
        {
            case LogRecordKind.Entry or LogRecordKind.RewrittenEntry:
                isRead = LogBody.TryReadEntry(body, out LogIndex index, out Term term, out RaftEntryKind entryKind);
                if (isRead)
                    ApplyEntry(kind, index.Value, new RecoveredEntry(term, entryKind, body.Length - LogFormat.EntryHeadBytes, place, parts,
                        entryKind == RaftEntryKind.Configuration ? body[LogFormat.EntryHeadBytes..].ToArray() : null));
                if (isRead && entryKind == RaftEntryKind.Command)
                    commandFound?.Invoke(replica, body[LogFormat.EntryHeadBytes..]);
                break;
            case LogRecordKind.HardState:
                isRead = LogBody.TryReadHardState(body, out Term hardTerm, out ReplicaId votedFor);
                if (isRead)
                    RaiseHardState(hardTerm, votedFor, place);
                break;
            case LogRecordKind.Truncation:
                isRead = LogBody.TryReadTruncation(body, out LogIndex lastKept);
                if (isRead)
                    Truncate(lastKept.Value, place);
                break;
            case LogRecordKind.CompactionMark:
                isRead = LogBody.TryReadCompactionMark(body, out LogIndex markIndex, out Term markTerm, out byte[] markConfiguration);
                if (isRead)
                    Compact(markIndex.Value, markTerm, markConfiguration);
                break;
            case LogRecordKind.ReplicaCreated:
                isRead = LogBody.TryReadReplicaCreated(body, out byte[] descriptor, out byte[] configuration);
                if (isRead)
                    Create(descriptor, configuration, place);
                break;
            case LogRecordKind.ReplicaRemoved:
                isRead = true;
                IsRemoved = true;
                StateSegment = place.Segment;
                Entries.Clear();
                break;
            case LogRecordKind.Generation:
                isRead = LogBody.TryReadGeneration(
                    body, out LogIndex snapshotIndex, out Term snapshotTerm, out long generation, out bool keepsTail,
                    out byte[] snapshotConfiguration);
                if (isRead)
                    Reset(snapshotIndex.Value, snapshotTerm, snapshotConfiguration, generation, keepsTail);
                break;
            case LogRecordKind.CarriedState:
                isRead = LogBody.TryReadCarriedState(body, out LogCarriedState state);
                if (isRead)
                    Carry(state, place);
                break;
            default:
                throw new ConfigurationException("DataDirectory",
                    $"{place.Segment.Path} has a record of kind {(int)kind} at offset {place.Offset:N0}, which this build does not know. Nothing was changed.");
        }

        if (!isRead)
            throw Wrong(place, $"a record of kind {kind} of replica {replica} has {body.Length:N0} bytes.");
    }

    private void ApplyEntry(LogRecordKind kind, long index, in RecoveredEntry entry)
    {
        if (kind == LogRecordKind.RewrittenEntry)
        {
            // R30: a rewritten entry fills its index and never truncates. At or below the compaction mark it is obsolete.
            if (index <= CompactedIndex)
                return;
            if (Entries.TryGetValue(index, out RecoveredEntry there) && there.Term != entry.Term)
                throw Wrong(entry.Place, $"entry {index} of replica {replica} was rewritten with term {entry.Term}; it has {there.Term}.");
            if (_isTold && index > LastIndex)
                throw Wrong(entry.Place, $"entry {index} of replica {replica} was rewritten after the end {LastIndex} of its log.");
            // A rewritten entry does not reveal the last index, because later entries may be rewritten further on.
        }
        else
        {
            if (_last is not null && index != _last + 1)
                throw Wrong(entry.Place, $"entry {index} of replica {replica} follows {_last}.");
            _last = index;
        }

        Entries[index] = entry;
    }

    // R30: the highest term wins, and a vote in that term is never cleared.
    private void RaiseHardState(Term term, ReplicaId votedFor, RecordLocation place)
    {
        if (term < Term)
            return;
        if (term == Term && !votedFor.IsNone && !VotedFor.IsNone && votedFor != VotedFor)
            throw Wrong(place, $"replica {replica} voted for {VotedFor} and for {votedFor} in term {term}.");
        if (term > Term || !votedFor.IsNone)
            VotedFor = votedFor;
        Term = term;
    }

    private void Truncate(long lastKept, RecordLocation place)
    {
        if (lastKept < CompactedIndex)
            throw Wrong(place, $"replica {replica} is truncated to {lastKept}, below its compaction mark {CompactedIndex}.");
        for (long index = lastKept + 1; index <= _last; index++)
            Entries.Remove(index);
        _last = lastKept;
    }

    private void Compact(long index, Term term, byte[] configuration)
    {
        if (index <= CompactedIndex)
            return;
        DropUpTo(index);
        CompactedIndex = index;
        CompactedTerm = term;
        CompactedConfiguration = configuration;
        _last = _last is { } last ? Math.Max(last, index) : null;
    }

    private void Create(byte[] descriptor, byte[] configuration, RecordLocation place)
    {
        if (_isTold || _last is not null)
            throw Wrong(place, $"replica {replica} is created twice.");
        _isTold = true;
        _last = 0;
        Term = new(1);
        Generation = 1;
        Descriptor = descriptor;
        CompactedConfiguration = configuration;
        StateSegment = place.Segment;
    }

    private void Reset(long index, Term term, byte[] configuration, long generation, bool keepsTail)
    {
        if (keepsTail)
            DropUpTo(index);
        else
            Entries.Clear();
        CompactedIndex = index;
        CompactedTerm = term;
        CompactedConfiguration = configuration;
        Generation = generation;
        // If the tail was kept, it may have been rewritten further on, so the last index stays as it is.
        if (!keepsTail)
            _last = index;
    }

    private void Carry(in LogCarriedState state, RecordLocation place)
    {
        RaiseHardState(state.Term, state.VotedFor, place);
        if (_last is not null && _last != state.LastIndex.Value)
            throw Wrong(place, $"the state of replica {replica} was carried with last index {state.LastIndex}; the log has {_last}.");
        _last = state.LastIndex.Value;
        if (state.CompactedIndex.Value >= CompactedIndex)
        {
            DropUpTo(state.CompactedIndex.Value);
            CompactedIndex = state.CompactedIndex.Value;
            CompactedTerm = state.CompactedTerm;
            CompactedConfiguration = state.Configuration.ToArray();
        }

        Generation = Math.Max(Generation, state.Generation);
        Descriptor = state.Descriptor.ToArray();
        StateSegment = place.Segment;
        _isTold = true;
    }

    private void DropUpTo(long index)
    {
        if (index - CompactedIndex > Entries.Count)
        {
            foreach (long dropped in Entries.Keys.Where(key => key <= index).ToArray())
                Entries.Remove(dropped);
            return;
        }

        for (long dropped = CompactedIndex + 1; dropped <= index; dropped++)
            Entries.Remove(dropped);
    }
}

/// <summary>An entry found during recovery, with its disk position.</summary>
internal readonly record struct RecoveredEntry(
    Term Term, RaftEntryKind Kind, int PayloadBytes, RecordLocation Place, RecordLocation[]? Parts, byte[]? Configuration);

/// <summary>Reassembles the fragments of one record.</summary>
internal sealed class LogFragments(int totalBytes, LogRecordKind kind)
{
    private readonly ArrayBufferWriter<byte> _body = new();

    public List<RecordLocation> Parts { get; } = [];

    public ReadOnlySpan<byte> Body => _body.WrittenSpan;

    public bool IsComplete => _body.WrittenCount == totalBytes;

    public bool TryAdd(int total, int at, LogRecordKind partKind, ReadOnlySpan<byte> part, RecordLocation place)
    {
        if (total != totalBytes || partKind != kind || at != _body.WrittenCount)
            return false;
        _body.Write(part);
        Parts.Add(place);
        return true;
    }
}
