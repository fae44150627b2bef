using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>
/// The state of a user-requested compaction of a key range. Level 0 and the upper levels are merged into the base level. From there the
/// range moves down level by level in bounded steps; finally the deepest level is rewritten in place.
/// </summary>
/// <remarks>
/// By the end, every SSTable that was in the range at the start has been rewritten. The steps run one at a time, in parallel with automatic
/// compactions. Guarded by the engine's gate, except for <see cref="Completion"/>.
/// </remarks>
internal sealed class ManualCompaction(
    KeyRange range, LsmOptions options, IProgress<StorageCompactionProgress>? progress, CancellationToken stop)
{
    /// <summary>The input limit of one step, in multiples of the target SSTable size.</summary>
    private const long PieceTables = 8;

    private ulong? _firstNewTable;
    private int _level, _first, _deepest;    // the first step writes the level _first
    private byte[]? _from;    // the level's SSTables that start before this key are done
    private long _doneBytes, _totalBytes;

    public CancellationToken Stop => stop;

    public TaskCompletionSource Completion { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Whether one of the steps is running.</summary>
    public bool IsRunning { get; set; }

    /// <summary>Finds the deepest level and estimates the total work. Only the first call has an effect.</summary>
    /// <param name="version">The current SSTables.</param>
    /// <param name="nextFileNumber">SSTables with this number or higher were written after the manual compaction began.</param>
    public void Begin(LsmVersion version, ulong nextFileNumber)
    {
        if (_firstNewTable is not null)
            return;
        _firstNewTable = nextFileNumber;
        _deepest = _first = new LevelSizes(version, options).DeepestOutput;
        _deepest = FindDeepest(version);

        // Data that comes from the levels above is rewritten again at each level.
        long carried = 0;
        for (int level = 0; level <= _deepest; level++)
        {
            foreach (TableFile table in version.Levels[level])
                carried += TableRange.IsIn(table, range) ? table.Bytes : 0;
            _totalBytes += level < _first ? 0 : carried;
        }
    }

    /// <summary>Returns the next step without changing any state, or null if the compaction is complete.</summary>
    public CompactionPick? Next(LsmVersion version)
    {
        if (_level < _first && (HasOldTable(version.Levels[0])
            || version.Levels[1.._first].Any(level => Array.Exists(level, table => TableRange.IsIn(table, range)))))
            return LeveledPicker.AllInto(version, _first);

        byte[]? from = _from;
        int deepest = FindDeepest(version);
        for (int level = Math.Max(_level, _first); level < deepest; level++, from = null)
        {
            TableFile[] piece = Piece(version, level, deepest, from, static (_, _) => true);
            if (piece.Length > 0)
                return LeveledPicker.Down(version, level, piece, level + 1, mayMove: true);
        }

        TableFile[] last = Piece(version, deepest, deepest, from: null, static (table, first) => table.Number < first);
        return last.Length == 0 ? null : new([new(deepest, last)], deepest, version.Levels[(deepest + 1)..], IsMove: false);
    }

    /// <summary>Records that the step returned by <see cref="Next"/> has finished.</summary>
    public void Advance(CompactionPick done)
    {
        CompactionInput input = done.Inputs[0];
        bool isPieceOfLevel = input.Level >= _first && input.Level < done.OutputLevel;
        _level = isPieceOfLevel ? input.Level : done.OutputLevel;
        _from = isPieceOfLevel ? input.Tables[^1].GroupEnd : null;
        _doneBytes += done.IsMove ? 0 : done.Bytes;
    }

    /// <summary>Calls the user's progress callback. The caller must hold no latch.</summary>
    public void Report(bool ended) => progress?.Report(new(_doneBytes, ended ? _doneBytes : Math.Max(_doneBytes, _totalBytes)));

    // An automatic compaction may have moved an old SSTable further down, without rewriting it.
    private int FindDeepest(LsmVersion version) => Math.Max(_deepest, Array.FindLastIndex(version.Levels, HasOldTable));

    private bool HasOldTable(TableFile[] level) =>
        Array.Exists(level, table => table.Number < _firstNewTable && TableRange.IsIn(table, range));

    /// <summary>
    /// Collects the next adjacent SSTables of a level that are in the range and match the predicate, up to the size limit of a step.
    /// </summary>
    private TableFile[] Piece(LsmVersion version, int level, int deepest, byte[]? from, Func<TableFile, ulong, bool> isWanted)
    {
        List<TableFile> piece = [];
        long bytes = 0;
        foreach (TableFile table in version.Levels[level])
        {
            bool wanted = TableRange.IsIn(table, range) && isWanted(table, _firstNewTable!.Value)
                && (from is null || table.GroupStart.AsSpan().SequenceCompareTo(from) >= 0);
            if (!wanted)
            {
                if (piece.Count > 0)
                    break;
                continue;
            }

            if (level < deepest)
                bytes += TableRange.Bytes(TableRange.Overlapping(version.Levels[level + 1], table.GroupStart, table.GroupEnd));
            bytes += table.Bytes;
            if (piece.Count > 0 && bytes > PieceTables * options.TableBytes)
                break;
            piece.Add(table);
        }

        return piece.ToArray();
    }
}
