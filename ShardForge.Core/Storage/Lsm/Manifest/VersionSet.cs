using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Manifest;

/// <summary>Owns the current version (the live SSTables), the manifest that records it, and the allocation of file numbers.</summary>
/// <remarks>
/// Data flow: <see cref="VersionEdit"/> → <see cref="ManifestWriter"/> → (disk) → <see cref="ManifestReader"/> → <see cref="LsmVersion"/> →
/// <see cref="TableFile"/>. An edit is durable before it is installed. Threads: <see cref="Apply"/> blocks on disk I/O under its own latch,
/// the outermost one, which only background threads and the open take. <see cref="Current"/> may be read under the engine's latches.
/// </remarks>
internal sealed class VersionSet : IDisposable
{
    /// <summary>Above this size the manifest is replaced by a new one that starts with the full state.</summary>
    private const long ManifestBytesMax = 4 * 1024 * 1024;

    private readonly IFileSystem _files;
    private readonly string _directory;
    private readonly TableStore _store;
    private readonly Lock _applyGate = new();
    private ManifestWriter? _manifest;
    private LsmVersion _current;
    private ulong _nextFileNumber = 1;
    private ulong _lastSequence, _logNumber;

    private VersionSet(IFileSystem files, string directory, TableStore store, int suffixBytes)
    {
        _files = files;
        _directory = directory;
        _store = store;
        VersionSuffixBytes = suffixBytes;
        _current = new LsmVersion(EmptyLevels());
    }

    public int VersionSuffixBytes { get; private set; }

    /// <summary>The current version. A caller that keeps it must add a reference.</summary>
    public LsmVersion Current => Volatile.Read(ref _current);

    /// <summary>An upper bound on the sequence numbers in all SSTables.</summary>
    public ulong LastSequence => Volatile.Read(ref _lastSequence);

    /// <summary>The number of the oldest write-ahead log that is still needed.</summary>
    public ulong LogNumber => Volatile.Read(ref _logNumber);

    public ulong ManifestNumber => _manifest!.Number;

    public long ManifestEndOffset => _manifest!.EndOffset;

    /// <summary>See <see cref="ManifestWriter.IsInDoubt"/>.</summary>
    public bool IsEditInDoubt => _manifest is { IsInDoubt: true };

    public long ManifestDurableOffset => _manifest!.DurableOffset;

    /// <summary>Durably creates the manifest of a new directory, with an empty version.</summary>
    public static VersionSet Create(IFileSystem files, string directory, TableStore store, int suffixBytes)
    {
        VersionSet set = new(files, directory, store, suffixBytes);
        set.StartManifest();
        return set;
    }

    /// <summary>Loads the current version from the directory's manifest. Changes nothing.</summary>
    public static (VersionSet Set, ulong ManifestNumber, long EndOffset) Load(IFileSystem files, string directory, TableStore store)
    {
        ManifestState state = ManifestState.Read(files, directory, CurrentFile.Read(files, directory));
        VersionSet set = new(files, directory, store, state.VersionSuffixBytes)
        {
            _nextFileNumber = state.NextFileNumber,
            _lastSequence = state.LastSequence,
            _logNumber = state.LogNumber,
        };
        TableFile[][] levels = EmptyLevels();
        for (int level = 0; level < levels.Length; level++)
        {
            levels[level] = Sort(level, state.Tables.Where(table => table.Key.Level == level)
                .Select(table => new TableFile(store, table.Key.Number, table.Value, state.VersionSuffixBytes)));
        }

        set._current = new LsmVersion(levels);
        set.CheckSequences(set._current);
        return (set, state.Number, state.EndOffset);
    }

    /// <summary>Reopens the loaded manifest for appending, and makes its content durable.</summary>
    public void Continue(ulong manifestNumber, long endOffset, bool isDurable)
    {
        _manifest = ManifestWriter.Continue(
            _files, Path.Combine(_directory, ManifestFormat.FileName(manifestNumber)), manifestNumber, endOffset, isDurable);
        if (_manifest is null)
            StartManifest();
    }

    /// <summary>A lower bound on the number of the next new file.</summary>
    public ulong NextFileNumber => Volatile.Read(ref _nextFileNumber);

    public ulong NewFileNumber() => Interlocked.Increment(ref _nextFileNumber) - 1;

    /// <summary>Ensures that new files get higher numbers than this existing file.</summary>
    public void NoteFileNumber(ulong number)
    {
        if (number >= _nextFileNumber)
            _nextFileNumber = number + 1;
    }

    /// <summary>Commits an edit to the manifest, then installs the resulting version. Blocks.</summary>
    /// <param name="edit">The edit. This method fills in its next file number.</param>
    /// <param name="install">Called with the new version, holding only this set's latch. The callback owns one reference to the
    /// version.</param>
    /// <returns>Bytes written to the manifest.</returns>
    public long Apply(VersionEdit edit, Action<LsmVersion> install)
    {
        lock (_applyGate)
        {
            // A file number allocated after this read is covered by the edit that adds its file, if any does.
            edit.NextFileNumber = Volatile.Read(ref _nextFileNumber);
            LsmVersion next = new(ApplyTo(_current.Levels, edit), _current);
            long bytes;
            try
            {
                CheckLevels(next);
                bytes = _manifest!.Append(edit);
            }
            catch
            {
                next.Release();
                throw;
            }

            Note(edit);
            CheckSequences(next);
            foreach ((int level, ulong number) in edit.Removed)
            {
                // A trivial move adds the SSTable again under the same number, so it is not obsolete.
                if (!edit.Added.Exists(added => added.Number == number))
                    Array.Find(_current.Levels[level], table => table.Number == number)!.MarkRemoved();
            }

            LsmVersion old = _current;
            Volatile.Write(ref _current, next);
            Invariant.Require(next.TryAddReference());
            install(next);
            old.Release();
            return bytes;
        }
    }

    /// <summary>
    /// Starts a new manifest if the current one is too long. A failure after CURRENT may have changed is permanent, because either manifest
    /// could be live after a crash.
    /// </summary>
    /// <returns>Bytes written.</returns>
    public long RollIfLong()
    {
        lock (_applyGate)
        {
            return _manifest!.EndOffset <= ManifestBytesMax ? 0 : Roll();
        }
    }

    /// <summary>Does the same for a manifest of any length.</summary>
    public long Roll()
    {
        lock (_applyGate)
        {
            string old = Path.Combine(_directory, ManifestFormat.FileName(_manifest!.Number));
            StartManifest();

            // CURRENT durably names the new manifest. If this delete is lost, the next open removes the old one.
            _files.Delete(old);
            return _manifest.EndOffset;
        }
    }

    /// <summary>Verifies that CURRENT and the manifest can be read up to the last durable edit. Blocks.</summary>
    /// <exception cref="CorruptionException">One of the two files is corrupt.</exception>
    public void CheckManifest()
    {
        lock (_applyGate)
        {
            ManifestState stored = ManifestState.Read(_files, _directory, CurrentFile.Read(_files, _directory));
            if (stored.Number == ManifestNumber && stored.EndOffset < ManifestDurableOffset)
            {
                throw new CorruptionException(
                    Path.Combine(_directory, ManifestFormat.FileName(stored.Number)), stored.EndOffset, "a durable edit is invalid.");
            }
        }
    }

    /// <summary>Builds an edit that describes the full state, to start a new manifest.</summary>
    public VersionEdit Snapshot(LsmVersion version, ulong lastSequence, ulong logNumber)
    {
        VersionEdit edit = new()
        {
            NextFileNumber = Volatile.Read(ref _nextFileNumber),
            LastSequence = lastSequence,
            LogNumber = logNumber,
            VersionSuffixBytes = VersionSuffixBytes,
        };
        for (int level = 0; level < version.Levels.Length; level++)
        {
            foreach (TableFile table in version.Levels[level])
                edit.Added.Add((level, table.Number, table.Summary));
        }

        return edit;
    }

    public void Dispose()
    {
        _manifest?.Dispose();
        _current.Release();
    }

    [System.Diagnostics.Conditional("SHARDFORGE_INVARIANTS")]
    private void CheckLevels(LsmVersion version) => LevelChecker.Verify(version, VersionSuffixBytes);

    /// <summary>
    /// Asserts that no SSTable is above the last sequence number. Otherwise a write after the next open would reuse a number.
    /// </summary>
    [System.Diagnostics.Conditional("SHARDFORGE_INVARIANTS")]
    private void CheckSequences(LsmVersion version)
    {
        foreach (TableFile[] level in version.Levels)
            Invariant.Check(Array.TrueForAll(level, table => table.Summary.LargestSequence <= _lastSequence));
    }

    private static TableFile[][] EmptyLevels()
    {
        TableFile[][] levels = new TableFile[LsmOptions.LevelCount][];
        Array.Fill(levels, []);
        return levels;
    }

    private TableFile[][] ApplyTo(TableFile[][] levels, VersionEdit edit)
    {
        TableFile[][] result = (TableFile[][])levels.Clone();
        Dictionary<ulong, TableFile> removed = [];
        foreach ((int level, ulong number) in edit.Removed)
        {
            TableFile table = Array.Find(result[level], table => table.Number == number)
                ?? throw new InvariantViolatedException($"Table {number} is not in level {level}.");
            removed.Add(number, table);
            result[level] = Array.FindAll(result[level], other => other != table);
        }

        foreach ((int level, ulong number, Table.TableSummary summary) in edit.Added)
        {
            TableFile table = removed.TryGetValue(number, out TableFile? moved)
                ? moved
                : new TableFile(_store, number, summary, VersionSuffixBytes) { WrittenAt = _store.Now };
            result[level] = Sort(level, result[level].Append(table));
        }

        return result;
    }

    /// <summary>Sorts level 0 newest first, and the other levels by key.</summary>
    private static TableFile[] Sort(int level, IEnumerable<TableFile> tables)
    {
        TableFile[] sorted = tables.ToArray();
        if (level == 0)
            Array.Sort(sorted, static (left, right) => right.Summary.LargestSequence.CompareTo(left.Summary.LargestSequence));
        else
            Array.Sort(sorted, static (left, right) => left.Smallest.AsSpan().SequenceCompareTo(right.Smallest));
        return sorted;
    }

    private void Note(VersionEdit edit)
    {
        if (edit.NextFileNumber is { } next && next > _nextFileNumber)
            _nextFileNumber = next;
        if (edit.LastSequence is { } sequence)
            Volatile.Write(ref _lastSequence, Math.Max(_lastSequence, sequence));
        if (edit.LogNumber is { } log)
            Volatile.Write(ref _logNumber, log);
    }

    private void StartManifest()
    {
        ulong number = NewFileNumber();
        string path = Path.Combine(_directory, ManifestFormat.FileName(number));
        ManifestWriter? manifest = null;
        try
        {
            manifest = ManifestWriter.Create(_files, path, number, Snapshot(_current, _lastSequence, _logNumber));
            CurrentFile.Write(_files, _directory, number);
        }
        catch
        {
            manifest?.Dispose();

            // The next open may use the new manifest. Edits appended to the old one would then be lost, along with the data that was
            // discarded because of them.
            if (manifest is null || (_manifest is not null && IsStillNamed(_manifest.Number)))
                DeleteUnused(path);
            else
                _manifest?.Doubt();
            throw;
        }

        _manifest?.Dispose();
        _manifest = manifest;
    }

    // Each flush tries the roll again, so its remains would pile up on a full disk, and a purge would wait for them.
    private void DeleteUnused(string manifest)
    {
        try
        {
            _files.Delete(manifest);
            _files.Delete(Path.Combine(_directory, CurrentFile.TemporaryName));
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The caller reports the first error, and the next open deletes the manifest.
        }
    }

    private bool IsStillNamed(ulong number)
    {
        try
        {
            return CurrentFile.Read(_files, _directory) == number;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or CorruptionException)
        {
            return false;
        }
    }
}
