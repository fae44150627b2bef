using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Walks the keys of a range that are present as of a timestamp, in key order or in reverse. One thread at a time.</summary>
/// <remarks>
/// Versions of a key lie newest first, so the visible one is the first at or below the timestamp. Forward: step over the newer ones, and
/// over the older ones to the next key; a key with many versions is left by a seek instead. In reverse a step back lands on the previous
/// key's oldest version: go on to the key before, with a copy of the last version that was visible. Where there are many, seek forward to
/// the visible one, then back before the key's prefix (R24).
/// <para>Where nothing but deleted keys comes for a while, it looks whether they lie in a <see cref="VacantRange"/>, and goes on behind
/// that. A long scan forward takes most of its versions from <see cref="VersionsAhead"/>.</para>
/// </remarks>
internal sealed class MvccCursor : IDisposable
{
    // A step costs about a tenth of a seek, so this is where a seek begins to pay. A step back costs more.
    private const int StepsBeforeSeek = 8, StepsBackBeforeSeek = 3;

    // Deleted keys in a row, after each of which a look for a vacant range costs little beside the steps; and after which somebody should
    // look how many more there are.
    private const int AbsentBeforeLook = 16, AbsentBeforeSurvey = 256;

    private readonly IStorageIterator _versions;
    private readonly Timestamp _readAt;
    private readonly bool _reverse;
    private byte[] _absentFrom = [];
    private int _absentCount, _absentFromBytes;     // deleted keys since the last value or vacant range
    private bool _hasUnknownVacancy, _isRunNoted;
    // engine key whose first _prefixBytes are the current user key's prefix, with room for a suffix
    private byte[] _key = new byte[64];
    private int _prefixBytes;
    private byte[] _userKey = new byte[64];
    private int _userKeyBytes;      // -1: not taken out of the engine key yet
    private int _headerBytes;
    private State _state;
    private ArrayBufferWriter<byte>? _copied;       // in reverse: the current version
    private VersionsAhead _ahead;   // while it is on a version, that is the current one, and _key is not

    private enum State : byte
    {
        BeforeFirst,

        /// <summary>The iterator stands on an entry of a key that was not looked at.</summary>
        BeforeKey,
        OnKey,
        AfterLast,
    }

    /// <param name="engine">Where to read.</param>
    /// <param name="range">Which user keys.</param>
    /// <param name="readAt">As of when.</param>
    /// <param name="reverse">From the last key to the first.</param>
    /// <param name="snapshot">Null: as of now.</param>
    /// <param name="vacant">Where nothing is to be seen: <see cref="VacantRanges.Ranges"/>, taken after the snapshot. Null: not
    /// known.</param>
    /// <param name="passesCacheBy">See <see cref="StorageScanOptions.PassesCacheBy"/>.</param>
    public MvccCursor(
        IStorageEngine engine, KeyRange range, Timestamp readAt, bool reverse, IStorageSnapshot? snapshot, VacantRange[]? vacant = null,
        bool passesCacheBy = false)
    {
        Vacant = vacant ?? [];
        _readAt = readAt;
        _reverse = reverse;
        _versions = engine.Scan(
            MvccKey.VersionRange(range),
            snapshot is null && !passesCacheBy ? null : new StorageScanOptions { Snapshot = snapshot, PassesCacheBy = passesCacheBy });
    }

    /// <summary>Where nothing is to be seen; set here where the cursor is its own snapshot.</summary>
    public VacantRange[] Vacant { get; init; }

    /// <summary>The current user key; lives until the next move.</summary>
    public ReadOnlySpan<byte> Key => _userKeyBytes >= 0 ? _userKey.AsSpan(0, _userKeyBytes) : ReadUserKey();

    /// <summary>The current value; lives until the next move.</summary>
    public ReadOnlySpan<byte> Value => Version[_headerBytes..];

    /// <summary>Timestamp of the current version.</summary>
    public Timestamp Timestamp { get; private set; }

    /// <summary>When the current value expires; zero: never.</summary>
    public Timestamp Expiry { get; private set; }

    /// <summary>Stops at keys that were written or deleted above it, and at no others; null: at keys that have a value.</summary>
    public Timestamp? After { get; init; }

    /// <summary>With <see cref="After"/>: the current version deletes its key.</summary>
    public bool IsDeleted { get; private set; }

    /// <summary>
    /// An engine key from which on it stepped over many deleted keys that lie in no vacant range known to it; null: it did not.
    /// </summary>
    public byte[]? UnknownVacancy => _hasUnknownVacancy ? _absentFrom[.._absentFromBytes] : null;

    private ReadOnlySpan<byte> Version => _ahead.IsOnVersion ? _ahead.Current.Value : _reverse ? _copied!.WrittenSpan : _versions.Value;

    /// <summary>To the next key that is present; in reverse to the one before.</summary>
    public bool MoveNext() => MoveNext(out _);

    /// <summary>The same, with its <see cref="Value"/>.</summary>
    public bool MoveNext(out ReadOnlySpan<byte> value)
    {
        while (_state != State.AfterLast && (_reverse ? MoveToPreviousKey() : MoveToNextKey()))
        {
            if (IsPresent(out value))
            {
                _absentCount = 0;
                return true;
            }

            if (++_absentCount % AbsentBeforeLook == 0 && !LeaveVacancy())
                break;
        }

        _state = State.AfterLast;
        value = default;
        return false;
    }

    public void Dispose()
    {
        _ahead.Clear();
        _versions.Dispose();
    }

    // False: nothing lies behind it.
    private bool LeaveVacancy()
    {
        ReadOnlySpan<byte> key = _ahead.IsOnVersion ? _ahead.Current.Key : _reverse ? SuffixedKey(Timestamp) : _versions.Key;
        if (!VacantRange.TrySkip(Vacant, key, _readAt, _reverse, out byte[]? bound))
        {
            NoteAbsent(key);
            return true;
        }

        _absentCount = 0;
        _state = State.BeforeKey;
        _ahead.Clear();
        return _reverse ? _versions.SeekForPrevious(bound) : _versions.Seek(bound);
    }

    // The lowest of the first long run of deleted keys.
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

    // Ends on the visible version of the next key that has one.
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool MoveToNextKey()
    {
        if (!_ahead.MoveNext() && !TryReadAhead())
            return StepToNextKey();
        Timestamp = MvccKey.ReadSuffix(_ahead.Current.Key[^MvccKey.SuffixBytes..]);
        _userKeyBytes = -1;
        return true;
    }

    // What was read ahead has ended where only a step goes on: at the end of a block, say.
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
            // Mostly the newest version is the visible one.
            Timestamp = SetKey(key);
            if (Timestamp <= _readAt || TryReachVisible(out any))
                return true;

            // None visible: the iterator already stands behind the key, or at the end.
            key = any ? _versions.Key : default;
        }

        return false;
    }

    // From the newest version on: to the first at or below the timestamp. False: the key has none; `any` says whether the iterator stands
    // on an entry behind it.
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
        for (int steps = 0; ; steps++)
        {
            if (!_versions.MoveNext())
                return false;
            if (!IsOnKey(out _))
                return true;
            // Timestamp zero is the last suffix a version can have, and no version has it.
            if (steps == StepsBeforeSeek)
                return _versions.Seek(SuffixedKey(default));
        }
    }

    // The iterator ends before the key, so the state is that of the next move.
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
        value = Version;
        VersionHeader header = VersionHeader.IsPlain(value, out _headerBytes) ? default : VersionHeader.Read(value, out _headerBytes);
        value = value[_headerBytes..];
        Expiry = header.Expiry;
        IsDeleted = header.IsDeleted;
        return After is { } after ? Timestamp > after : header.IsPresentAt(_readAt);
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
        ReadOnlySpan<byte> key = _ahead.IsOnVersion ? _ahead.Current.Key : _key.AsSpan(0, _prefixBytes + MvccKey.SuffixBytes);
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
            $"An engine key among the versions is none: {Convert.ToHexString(key[..Math.Min(key.Length, 32)])} ({key.Length} bytes).");
}
