using System.Runtime.InteropServices;
using ShardForge.Storage;
using static ShardForge.RocksDb.RocksDbNative;

namespace ShardForge.RocksDb;

/// <summary>A RocksDB iterator over a key range.</summary>
/// <remarks>
/// Each move copies the entry into managed memory. A span into RocksDB's block would dangle if another thread disposed the engine while the
/// caller still reads it.
/// </remarks>
internal sealed unsafe class RocksDbIterator : IStorageIterator, IRocksDbChild
{
    private const int Idle = 0, Moving = 1, Freed = 2;

    private readonly RocksDbHandle _database;
    private readonly RocksDbSnapshot? _snapshot;
    private readonly nint _native, _ownOptions;
    private readonly byte* _bounds;
    private readonly bool _isEmpty;
    private byte[] _entry = [];
    private int _keyBytes, _valueBytes, _state;
    private Position _position;

    /// <summary>Creates an iterator. The caller has entered the database.</summary>
    public RocksDbIterator(RocksDbHandle database, KeyRange range, StorageScanOptions? options)
    {
        _database = database;
        _snapshot = RocksDbSnapshot.Hold(options?.Snapshot, database);
        _isEmpty = range.IsEmpty;
        if (options is not null || range.HasEnd || !range.Start.IsEmpty)
        {
            // RocksDB keeps pointers to the options and the bounds for as long as the iterator lives.
            int start = range.Start.Length, end = range.End.Length;
            _bounds = (byte*)NativeMemory.Alloc((nuint)(start + end));
            range.Start.Span.CopyTo(new Span<byte>(_bounds, start));
            range.End.Span.CopyTo(new Span<byte>(_bounds + start, end));
            _ownOptions = rocksdb_readoptions_create();
            rocksdb_readoptions_set_iterate_lower_bound(_ownOptions, start > 0 ? _bounds : null, (nuint)start);
            rocksdb_readoptions_set_iterate_upper_bound(_ownOptions, range.HasEnd ? _bounds + start : null, (nuint)end);
            rocksdb_readoptions_set_snapshot(_ownOptions, _snapshot?.Native ?? 0);
            rocksdb_readoptions_set_fill_cache(_ownOptions, options is { BypassesCache: true } ? (byte)0 : (byte)1);
        }

        _native = rocksdb_create_iterator(database.Db, _ownOptions != 0 ? _ownOptions : database.ScanOptions);
        database.Add(this);
    }

    private enum Position
    {
        BeforeFirst,
        OnEntry,
        PastEnd,
    }

    private enum Step
    {
        Next,
        Previous,
        First,
        Last,
        AtOrAfter,
        AtOrBefore,
    }

    public ReadOnlySpan<byte> Key => Entry.AsSpan(0, _keyBytes);

    public ReadOnlySpan<byte> Value => Entry.AsSpan(_keyBytes, _valueBytes);

    private byte[] Entry
    {
        get
        {
            _database.ThrowIfClosing();
            ObjectDisposedException.ThrowIf(_state == Freed, typeof(IStorageIterator));
            if (_position != Position.OnEntry)
                ThrowNotOnEntry();
            return _entry;
        }
    }

    /// <summary>Returns the key of a native iterator that is on an entry. The span is valid until that iterator moves.</summary>
    public static ReadOnlySpan<byte> KeyOf(nint iterator)
    {
        nuint bytes;
        byte* key = rocksdb_iter_key(iterator, &bytes);
        return new ReadOnlySpan<byte>(key, (int)bytes);
    }

    /// <summary>Returns the value of a native iterator that is on an entry. The span is valid until that iterator moves.</summary>
    public static ReadOnlySpan<byte> ValueOf(nint iterator)
    {
        nuint bytes;
        byte* value = rocksdb_iter_value(iterator, &bytes);
        return new ReadOnlySpan<byte>(value, (int)bytes);
    }

    /// <summary>Whether a native iterator is on an entry. RocksDB reports an error like the end of the data, so this throws it.</summary>
    public static bool IsOnEntry(nint iterator, string path)
    {
        if (rocksdb_iter_valid(iterator) != 0)
            return true;
        nint error = 0;
        rocksdb_iter_get_error(iterator, ref error);
        RocksDbErrors.Check(error, path);
        return false;
    }

    public bool MoveNext() => Move(_position == Position.BeforeFirst ? Step.First : Step.Next, default);

    public bool MovePrevious() => Move(Step.Previous, default);

    public bool SeekFirst() => Move(Step.First, default);

    public bool SeekLast() => Move(Step.Last, default);

    public bool Seek(ReadOnlySpan<byte> key)
    {
        StorageArguments.CheckBound(key);
        return Move(Step.AtOrAfter, key);
    }

    public bool SeekForPrevious(ReadOnlySpan<byte> key)
    {
        StorageArguments.CheckBound(key);
        return Move(Step.AtOrBefore, key);
    }

    public void Dispose() => _database.Free(this);

    public void Free()
    {
        for (SpinWait wait = default; Interlocked.CompareExchange(ref _state, Freed, Idle) != Idle;)
            wait.SpinOnce();
        rocksdb_iter_destroy(_native);
        if (_ownOptions != 0)
            rocksdb_readoptions_destroy(_ownOptions);
        NativeMemory.Free(_bounds);
        _snapshot?.Release();
    }

    private static void ThrowNotOnEntry() =>
        throw new InvalidOperationException("The iterator is not on an entry: the last move returned false, or there was none.");

    private bool Move(Step step, ReadOnlySpan<byte> target)
    {
        _database.ThrowIfClosing();
        ObjectDisposedException.ThrowIf(Interlocked.CompareExchange(ref _state, Moving, Idle) != Idle, typeof(IStorageIterator));
        try
        {
            // Stepping an iterator that is not on an entry is undefined behaviour in RocksDB.
            bool canStep = _position == Position.OnEntry;
            _position = Position.PastEnd;
            if (_isEmpty)
                return false;
            if (step == Step.Next && canStep)
                rocksdb_iter_next(_native);
            else if (step == Step.Previous && canStep)
                rocksdb_iter_prev(_native);
            else if (step is not (Step.Next or Step.Previous))
                Jump(step, target);
            if (!IsOnEntry(_native, _database.Path))
                return false;
            ReadOnlySpan<byte> key = KeyOf(_native), value = ValueOf(_native);
            if (_entry.Length < key.Length + value.Length)
                _entry = GC.AllocateUninitializedArray<byte>(Math.Max(key.Length + value.Length + 32, 2 * _entry.Length));
            key.CopyTo(_entry);
            value.CopyTo(_entry.AsSpan(key.Length));
            (_keyBytes, _valueBytes, _position) = (key.Length, value.Length, Position.OnEntry);
            return true;
        }
        finally
        {
            Volatile.Write(ref _state, Idle);
        }
    }

    private void Jump(Step step, ReadOnlySpan<byte> target)
    {
        if (step == Step.First)
            rocksdb_iter_seek_to_first(_native);
        else if (step == Step.Last)
            rocksdb_iter_seek_to_last(_native);
        else if (step == Step.AtOrAfter)
            rocksdb_iter_seek(_native, target, (nuint)target.Length);
        else
            rocksdb_iter_seek_for_prev(_native, target, (nuint)target.Length);
    }
}
