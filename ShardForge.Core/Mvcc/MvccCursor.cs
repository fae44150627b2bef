using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Iterates, forward or in reverse, over the keys of a range that have a value as of a timestamp. Not thread-safe.</summary>
/// <remarks>
/// <para>The versions of a key are sorted newest first, so the visible one is the first at or below the read timestamp. With k@70, k@50 and
/// k@30, a forward read at 60 skips k@70, returns k@50 and skips k@30. If a key has many versions, the cursor seeks instead of
/// stepping.</para>
/// <para>In reverse, a step back lands on the previous key's oldest version (k@30). The cursor keeps stepping back until it leaves the key,
/// and copies each version at or below the read timestamp; the last copy is the visible one. If there are many versions, it seeks forward
/// to the visible one, and then back to before the key (R24).</para>
/// <para>After a run of deleted keys, the cursor checks whether it is inside a <see cref="VacantRange"/> and jumps past it. A long forward
/// scan takes most of its versions from <see cref="VersionReadAhead"/>.</para>
/// </remarks>
internal sealed class MvccCursor : IDisposable
{
    // A step costs about a tenth of a seek, so a seek is cheaper after this many steps. A backward step costs more than a forward one.
    private const int StepsBeforeSeek = 8, StepsBackBeforeSeek = 3;

    // Rows that are updated all day tend to be neighbours. After two of them, the cursor tries steps only once in this many keys.
    private const int SeeksWithoutSteps = 16;

    // The numbers of consecutive deleted keys after which the cursor looks for a vacant range to skip, and after which it reports the run
    // for a survey.
    private const int AbsentBeforeLook = 16, AbsentBeforeSurvey = 64;

    private readonly IStorageIterator _versions;
    private readonly IStorageEngine _engine;
    private readonly IStorageSnapshot? _snapshot;
    private readonly Timestamp _readAt;
    private readonly Timestamp? _after;
    private readonly bool _reverse;
    private byte[] _absentFrom = [];
    private int _absentCount, _absentFromBytes;     // the run of deleted keys since the last value or vacant range
    private bool _hasUnknownVacancy, _isRunNoted, _hasLooked;
    private byte[]? _jumpedTo;                      // where the last jump has ended, if no value has come since
    // An engine key: the first _prefixBytes bytes are the current user key's prefix, and there is room for a timestamp suffix.
    private byte[] _key = new byte[64];
    private int _prefixBytes;
    private byte[] _userKey = new byte[64];
    private int _userKeyBytes;      // -1 until the user key is decoded from the engine key
    private int _headerBytes;
    private int _seeksInARow;       // the keys that were left by a seek, since steps last sufficed
    private State _state;
    private ArrayBufferWriter<byte>? _copied;       // a copy of the current version, in reverse scans
    private byte[]? _changed;                       // the current value, in scans of changes
    private VersionReadAhead _ahead;   // while this is on a version, it holds the current key, and _key is stale

    private enum State : byte
    {
        BeforeFirst,

        /// <summary>The iterator is on an entry of a key that has not been examined yet.</summary>
        BeforeKey,
        OnKey,
        AfterLast,
    }

    /// <param name="engine">The engine to read.</param>
    /// <param name="range">The user keys to visit.</param>
    /// <param name="readAt">The read timestamp.</param>
    /// <param name="reverse">Whether to go from the last key to the first.</param>
    /// <param name="snapshot">The engine snapshot to read, or null for the current state.</param>
    /// <param name="vacant">Ranges that may be skipped: <see cref="VacantRanges.Ranges"/>, read after the snapshot was taken. May be
    /// null.</param>
    /// <param name="passesCacheBy">See <see cref="StorageScanOptions.BypassesCache"/>.</param>
    /// <param name="after">If set, the cursor returns only keys written or deleted after this timestamp, instead of the keys that have a
    /// value (<see cref="ChangedVersions"/>).</param>
    public MvccCursor(
        IStorageEngine engine, KeyRange range, Timestamp readAt, bool reverse, IStorageSnapshot? snapshot, VacantRange[]? vacant = null,
        bool passesCacheBy = false, Timestamp? after = null)
    {
        Vacant = vacant ?? [];
        _readAt = readAt;
        _reverse = reverse;
        (_engine, _snapshot, _after) = (engine, snapshot, after);

        // A key's visible version is either in the window, and so not skipped, or not wanted.
        _versions = after is { } start && !reverse ? ChangedVersions.Find(engine, range, ChangedVersions.Between(start, readAt), snapshot)
            : engine.Scan(MvccKey.VersionRange(range),
                snapshot is null && !passesCacheBy ? null : new StorageScanOptions { Snapshot = snapshot, BypassesCache = passesCacheBy });
    }

    /// <summary>
    /// The ranges that may be skipped. Without a snapshot, set this after construction, when the iterator has fixed its view.
    /// </summary>
    public VacantRange[] Vacant { get; init; }

    /// <summary>The current user key, valid until the next move.</summary>
    public ReadOnlySpan<byte> Key => _userKeyBytes >= 0 ? _userKey.AsSpan(0, _userKeyBytes) : ReadUserKey();

    /// <summary>The engine key of one of the current key's versions, valid until the next move.</summary>
    public ReadOnlySpan<byte> EngineKey
    {
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        get => _ahead.IsOnVersion ? _ahead.Current.Key : _key.AsSpan(0, _prefixBytes + MvccKey.SuffixBytes);
    }

    /// <summary>The current value, valid until the next move.</summary>
    public ReadOnlySpan<byte> Value => _changed ?? Version[_headerBytes..];

    /// <summary>Timestamp of the current version.</summary>
    public Timestamp Timestamp { get; private set; }

    /// <summary>When the current value expires, or zero if it never does.</summary>
    public Timestamp Expiry { get; private set; }

    /// <summary>Whether the current version is a tombstone, which is possible only in a scan of changes.</summary>
    public bool IsDeleted { get; private set; }

    /// <summary>
    /// The engine key that starts a long run of deleted keys outside all known vacant ranges, or null if the scan met none.
    /// </summary>
    public byte[]? UnknownVacancy => _hasUnknownVacancy ? _absentFrom[.._absentFromBytes] : null;

    private ReadOnlySpan<byte> Version => _ahead.IsOnVersion ? _ahead.Current.Value : _reverse ? _copied!.WrittenSpan : _versions.Value;

    /// <summary>Moves to the next key that has a value, or to the previous one in a reverse scan.</summary>
    public bool MoveNext() => MoveNext(out _);

    /// <summary>Moves to the next key and also returns its <see cref="Value"/>.</summary>
    public bool MoveNext(out ReadOnlySpan<byte> value)
    {
        while (_state != State.AfterLast && (_reverse ? MoveToPreviousKey() : MoveToNextKey()))
        {
            if (IsPresent(out value))
            {
                (_absentCount, _jumpedTo) = (0, null);
                return true;
            }

            // The head of a queue is in a vacant range from its first key on, so the cursor looks at once the first time.
            if ((++_absentCount % AbsentBeforeLook == 0 || !_hasLooked) && !LeaveVacancy())
                break;
        }

        _state = State.AfterLast;
        value = default;
        return false;
    }

    /// <summary>Counts and passes those of the next keys that have been read ahead. Only a move may follow.</summary>
    /// <param name="countMax">The most keys to pass.</param>
    /// <param name="valueBytes">Is raised by the size of their versions.</param>
    public int SkipReadAhead(int countMax, ref long valueBytes) => _after is null ? _ahead.SkipPlain(countMax, ref valueBytes) : 0;

    /// <summary>Makes a forward cursor continue at a user key of its range, which may lie before the current one.</summary>
    public void Seek(ReadOnlySpan<byte> userKey)
    {
        Invariant.Check(!_reverse);
        if (_key.Length < MvccKey.BytesMax(userKey.Length))
            _key = new byte[2 * MvccKey.BytesMax(userKey.Length)];
        (_ahead, _absentCount, _jumpedTo) = (default, 0, null);
        _state = _versions.Seek(_key.AsSpan(0, MvccKey.WritePrefix(_key, KeySpace.Version, userKey))) ? State.BeforeKey : State.AfterLast;
    }

    public void Dispose()
    {
        _ahead.Clear();
        _versions.Dispose();
    }

    // Jumps past the vacant range around the current key, if there is one. Returns false if no entry follows the range.
    private bool LeaveVacancy()
    {
        ReadOnlySpan<byte> key = _ahead.IsOnVersion ? _ahead.Current.Key : _reverse ? SuffixedKey(Timestamp) : _versions.Key;
        _hasLooked = true;
        if (!VacantRange.TrySkip(Vacant, key, _readAt, _reverse, out byte[]? bound))
        {
            if (_absentCount >= AbsentBeforeLook)
                NoteAbsent(key);
            return true;
        }

        // Two ranges with no value between them can become one.
        if (_jumpedTo is not null && !_reverse && !_hasUnknownVacancy)
        {
            _absentFrom = [.. _jumpedTo, .. key[^MvccKey.SuffixBytes..]];
            (_absentFromBytes, _hasUnknownVacancy, _isRunNoted) = (_absentFrom.Length, true, true);
        }

        (_absentCount, _jumpedTo, _hasLooked) = (0, bound, false);
        _state = State.BeforeKey;
        _ahead.Clear();
        return _reverse ? _versions.SeekForPrevious(bound) : _versions.Seek(bound);
    }

    // Remembers the lowest key of the first long run of deleted keys.
    private void NoteAbsent(ReadOnlySpan<byte> engineKey)
    {
        _isRunNoted |= _hasUnknownVacancy && _absentCount == AbsentBeforeLook;
        if (_isRunNoted)
            return;
        _hasUnknownVacancy |= _absentCount >= AbsentBeforeSurvey;
        if (!_reverse && _absentCount > AbsentBeforeLook)
            return;
        if (_absentFrom.Length < engineKey.Length)
            _absentFrom = new byte[2 * engineKey.Length];
        engineKey.CopyTo(_absentFrom);
        _absentFromBytes = engineKey.Length;
    }

    // Moves to the visible version of the next key that has one.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool MoveToNextKey()
    {
        if (!_ahead.MoveNext() && !TryReadAhead())
            return StepToNextKey();
        Timestamp = MvccKey.ReadSuffix(_ahead.Current.Key[^MvccKey.SuffixBytes..]);
        _userKeyBytes = -1;
        return true;
    }

    // Reads ahead, unless the last read-ahead has just run out. That happens at the end of a block, for example, and needs a normal step.
    private bool TryReadAhead()
    {
        if (!_ahead.IsOnVersion)
            return _state == State.OnKey && _ahead.TryRead(_versions, _key.AsSpan(0, _prefixBytes), _readAt);
        SetKey(_ahead.Current.Key);
        _ahead.Clear();
        return false;
    }

    private bool StepToNextKey()
    {
        State from = _state;
        _state = State.OnKey;
        bool any = from == State.BeforeKey || _versions.MoveNext();
        ReadOnlySpan<byte> key = any ? _versions.Key : default;
        if (any && from == State.OnKey && IsOfKey(key))
            key = (any = LeaveKeyForward()) ? _versions.Key : default;
        while (any)
        {
            // The newest version is usually the visible one.
            Timestamp = SetKey(key);
            if (Timestamp <= _readAt || TryReachVisible(out any))
                return true;

            // The key has no visible version. The iterator is already after the key, or at the end.
            key = any ? _versions.Key : default;
        }

        return false;
    }

    // Advances from the key's newest version to the first one at or below the read timestamp. Returns false if there is none; `any` then
    // says whether the iterator is on an entry of a later key.
    private bool TryReachVisible(out bool any)
    {
        any = true;
        for (int steps = 0; any && IsOnKey(out Timestamp timestamp); steps++)
        {
            if (timestamp <= _readAt)
            {
                Timestamp = timestamp;
                return true;
            }

            any = steps < StepsBeforeSeek ? _versions.MoveNext() : _versions.Seek(SuffixedKey(_readAt));
        }

        return false;
    }

    private bool LeaveKeyForward()
    {
        bool triesSteps = _seeksInARow < 2 || _seeksInARow % SeeksWithoutSteps == 0;
        for (int steps = 0; triesSteps && steps <= StepsBeforeSeek; steps++)
        {
            if (!_versions.MoveNext())
                return false;
            if (IsOnKey(out _))
                continue;
            _seeksInARow = 0;
            return true;
        }

        // Timestamp zero is the last suffix a version can have, and no version has it.
        _seeksInARow++;
        return _versions.Seek(SuffixedKey(default));
    }

    // Leaves the iterator before the key that it found, so _state describes where the next move starts.
    private bool MoveToPreviousKey()
    {
        bool any = _state == State.BeforeKey || _versions.SeekLast(), isFound = false;
        while (any && !isFound)
        {
            Timestamp timestamp = SetKey(_versions.Key);
            bool isOnKey = true;
            for (int steps = 0; isOnKey && steps < StepsBackBeforeSeek; steps++)
            {
                isFound |= TryCopyVisible(timestamp);
                isOnKey = (any = _versions.MovePrevious()) && IsOnKey(out timestamp);
            }

            if (!isOnKey)
                continue;
            isFound = _versions.Seek(SuffixedKey(_readAt)) && IsOnKey(out timestamp) && TryCopyVisible(timestamp);
            any = _versions.SeekForPrevious(_key.AsSpan(0, _prefixBytes));
        }

        _state = any ? State.BeforeKey : State.AfterLast;
        return isFound;
    }

    private bool TryCopyVisible(Timestamp timestamp)
    {
        if (timestamp > _readAt)
            return false;
        Timestamp = timestamp;
        ReadOnlySpan<byte> version = _versions.Value;
        (_copied ??= new()).ResetWrittenCount();
        version.CopyTo(_copied.GetSpan(version.Length));
        _copied.Advance(version.Length);
        return true;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool IsPresent(out ReadOnlySpan<byte> value)
    {
        if (_after is { } after)
            return IsChanged(after, out value);
        value = Version;
        VersionHeader header = VersionHeader.IsPlain(value, out _headerBytes) ? default : VersionHeader.Read(value, out _headerBytes);
        value = value[_headerBytes..];
        Expiry = header.Expiry;
        IsDeleted = header.IsDeleted;
        return header.IsPresentAt(_readAt);
    }

    private bool IsChanged(Timestamp after, out ReadOnlySpan<byte> value)
    {
        value = default;
        if (Timestamp <= after || !ChangedVersions.TryRead(_engine, Key, Timestamp, _snapshot, out VersionRead version))
            return false;
        (Expiry, IsDeleted) = (version.Header.Expiry, version.Header.IsDeleted);
        value = _changed = version.Value ?? [];
        return true;
    }

    private bool IsOnKey(out Timestamp timestamp)
    {
        ReadOnlySpan<byte> key = _versions.Key;
        bool isOnKey = IsOfKey(key);
        timestamp = isOnKey ? MvccKey.ReadSuffix(key[_prefixBytes..]) : default;
        return isOnKey;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool IsOfKey(ReadOnlySpan<byte> key) =>
        key.Length == _prefixBytes + MvccKey.SuffixBytes && key[.._prefixBytes].SequenceEqual(_key.AsSpan(0, _prefixBytes));

    // Returns the timestamp of the version.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private Timestamp SetKey(ReadOnlySpan<byte> key)
    {
        if (key.Length <= MvccKey.SuffixBytes)
            ThrowMalformed(key);
        if (_key.Length < key.Length)
            _key = new byte[Math.Max(key.Length, 2 * _key.Length)];
        ShortBytes.Copy(key, _key);
        _prefixBytes = key.Length - MvccKey.SuffixBytes;
        _userKeyBytes = -1;
        return MvccKey.ReadSuffix(key[_prefixBytes..]);
    }

    private ReadOnlySpan<byte> ReadUserKey()
    {
        ReadOnlySpan<byte> key = EngineKey;
        if (_userKey.Length < key.Length)
            _userKey = new byte[Math.Max(key.Length, 2 * _userKey.Length)];
        if (!MvccKey.TryReadVersion(key, _userKey, out int length, out _))
            ThrowMalformed(key);
        return _userKey.AsSpan(0, _userKeyBytes = length);
    }

    private ReadOnlySpan<byte> SuffixedKey(Timestamp timestamp)
    {
        MvccKey.WriteSuffix(_key.AsSpan(_prefixBytes), timestamp);
        return _key.AsSpan(0, _prefixBytes + MvccKey.SuffixBytes);
    }

    [DoesNotReturn]
    internal static void ThrowMalformed(ReadOnlySpan<byte> key) =>
        throw new InvalidDataException(
            $"Invalid MVCC key in the storage engine: {Convert.ToHexString(key[..Math.Min(key.Length, 32)])} ({key.Length} bytes). "
            + "The replica's data is corrupt: run `shardforge verify`.");
}
