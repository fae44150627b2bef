using System.Buffers;
using System.Buffers.Binary;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Replication.Reads;

/// <summary>Builds one page of a scan, up to the request's entry and byte limits.</summary>
/// <remarks>
/// A pushdown program may take long per entry. With <paramref name="takesTurns"/>, the page pauses after a time slice and resumes at
/// <see cref="Rest"/>, so that where it ends depends only on the data. Only a page that has waited a second for cold storage ends early,
/// because each page must arrive within the operation timeout.
/// </remarks>
internal sealed class ScanPage(ScanRequest request, bool takesTurns = false)
{
    // A pushdown page may read this many times the usual bytes, because a program keeps little of what it reads.
    private const int ProgramPageTimes = 8;

    private static readonly TimeSpan s_coldWaitMax = TimeSpan.FromSeconds(1);

    private readonly ArrayBufferWriter<byte>? _expiries = request.Content == ScanContent.ValuesAndExpiries ? new() : null;
    private readonly IScanResult? _computed = request.Program?.Begin();
    private readonly long _bytesMax = request.Program is null ? request.BytesMax : (long)ProgramPageTimes * request.BytesMax;
    private TimeSlice _turn;
    private TimeSpan _waited, _threadWaited = ColdWaits.Waited;
    private long _bytes;
    private int _count;
    private byte[]? _next;

    private List<KeyValuePair<byte[], byte[]>> Entries { get; } = [];

    public bool IsEmpty => _count == 0;

    /// <summary>The part of the range that remains to be read after a pause.</summary>
    public KeyRange Rest { get; private set; } = request.Range;

    /// <summary>Whether the page has used up its time slice without being full.</summary>
    public bool IsPaused { get; private set; }

    private bool HasMore { get; set; }

    /// <summary>Yields the thread during a pause.</summary>
    public ThreadPoolYield Yield() => _turn.Yield(request.Program?.Owner ?? LongWork.Background);

    /// <summary>Ends a pause, on the thread that continues the page.</summary>
    public void Resume() => (IsPaused, _threadWaited) = (false, ColdWaits.Waited);

    /// <summary>Ends the page before a key, at which the next page starts.</summary>
    public void EndBefore(ReadOnlySpan<byte> key)
    {
        HasMore = true;
        if (_computed is not null)
            _next = key.ToArray();
    }

    /// <summary>Adds the cursor's entries until the page is full or paused.</summary>
    public void Fill(MvccCursor cursor, ShardShape shape)
    {
        if (_computed is not { } computed || request.Program!.ReadsKeys || shape.MayHoldForeign)
        {
            while (shape.MoveToOwn(cursor) && TryAdd(cursor))
            {
            }

            return;
        }

        (int countMax, bool onlyCounts) = (request.EntriesMax, request.Program.OnlyCounts);
        for (; cursor.MoveNext(out ReadOnlySpan<byte> value); _count++)
        {
            if (_count >= countMax || (_count > 0 && (_bytes + value.Length > _bytesMax || computed.IsFull)))
            {
                EndBefore(cursor.Key);
                return;
            }

            if (_turn.IsOver() && TryStopBefore(cursor.Key))
                return;
            _bytes += value.Length;
            computed.Add(cursor, value);
            if (onlyCounts && cursor.SkipReadAhead(countMax - _count - 1, ref _bytes) is > 0 and int run)
            {
                computed.AddRun(run);
                _count += run;
            }
        }
    }

    /// <summary>Adds the cursor's current entry. Returns false, without adding it, if the page is full or paused.</summary>
    public bool TryAdd(MvccCursor cursor) =>
        TryAdd(cursor.Key, cursor.Value, new() { Commit = cursor.Timestamp, Expiry = cursor.Expiry, IsDeleted = cursor.IsDeleted });

    /// <summary>Adds an entry. Returns false, without adding it, if the page is full or paused.</summary>
    public bool TryAdd(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, StoredVersion version)
    {
        if (request.Content == ScanContent.None)
            value = default;
        bool isWhole = request.Content == ScanContent.Versions;
        int entryBytes = key.Length + value.Length + (isWhole ? StoredVersion.HeaderBytes : 0);
        if (_count >= request.EntriesMax || (_count > 0 && (_bytes + entryBytes > _bytesMax || _computed is { IsFull: true })))
        {
            EndBefore(key);
            return false;
        }

        if ((_computed is null || _turn.IsOver()) && TryStopBefore(key))
            return false;
        _count++;
        _bytes += entryBytes;
        if (_computed is not null)
        {
            _computed.Add(key, value);
            return true;
        }

        Entries.Add(new(key.ToArray(), isWhole ? version.Encode(value) : value.ToArray()));
        if (_expiries is not null)
        {
            BinaryPrimitives.WriteUInt64LittleEndian(_expiries.GetSpan(sizeof(ulong)), version.Expiry.Value);
            _expiries.Advance(sizeof(ulong));
        }

        return true;
    }

    public ShardResponse Finish(Epoch epoch) => new()
    {
        Status = ShardStatus.Ok,
        Epoch = epoch,
        Entries = Entries,
        Computed = _computed,
        HasMore = HasMore,
        Value = _next ?? _expiries?.WrittenSpan.ToArray(),
    };

    private bool TryStopBefore(ReadOnlySpan<byte> key)
    {
        if (!takesTurns)
            return false;
        TimeSpan waited = _waited + ColdWaits.Waited - _threadWaited;
        if (_count > 0 && waited >= s_coldWaitMax)
        {
            EndBefore(key);
            return true;
        }

        if (_computed is not null)
            (Rest, IsPaused, _waited) = (Rest.BeginningAt(key.ToArray()), true, waited);
        return IsPaused;
    }
}
