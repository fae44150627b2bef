using System.Buffers;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Staging;
using ShardForge.Replication.Writes;

namespace ShardForge.Replication.Protocol;

/// <summary>The wire format of shard requests and responses, used when the leader is on another node.</summary>
/// <remarks><code>
/// request   | version 1 | kind 1 | shard 4 | epoch 8 | body |                                    little-endian
///   get     | read at? | key | decided |
///   scan    | range | read at 8 | order 1 | after 8 and pushdown, if flagged | entries max 4 | bytes max 4 | decided |
///   write   | id 16 | known timestamp 8 | flags 1 | step 1 | change 1 | age 8 | commit at 8 | prewrite? | writes | expected value? | start? | read keys | read ranges | locked at? | lives? |
///   many    | read at 8 | bytes max 4 | keys | decided |
///   changes | watch id 16 | range | slots | after 8 | up to 8 | bytes max 4 | 1, if it may omit |
///   watch   | step 1 | watch id 16 | range | slots | after 8 | milliseconds 4 |
///   ping    | nothing |
///   validate    | id 16 | start 8 | age 8 | commit 8 | read keys | read ranges | decided |
///   transaction | question 1 | id 16 | timestamp 8 | keys |
///   pessimistic lock | id 16 | age 8 | start 8 | may move 1 | key | decided | shared 1, for a key of a table |
///   row lock    | see RowLockRequest |
///   key lease   | holder's node? | decided |
///   admission   | call 16 | over 1 | keys' hashes, a list of 8 |
///   wait        | waiter 16 | age 8 | holder 16 | key | over 1 |
///     flags bit 0 IsRetry, bit 1 HasCondition, bit 2 locked at, bit 3 lives, bit 4 MayUseReserve, bit 6 read since,
///           bit 7 lock lease; others 0
///     order     bit 0 reverse, bits 1-2 ScanContent, bit 3 has after, bit 4 has a pushdown; bits 5-7 must be 0
///     prewrite  | primary | others | bit 0 explicit, bit 1 keeps row locks |
///     locked at for each write, the timestamp (8) at which its pessimistic lock was taken; only if flag bit 2 is set
///     read since  a list of timestamps (8) for the first read keys, after locked at; only if flag bit 6 is set
///     lives     for each write, its time to live (TTL) in milliseconds (8); only if flag bit 3 is set
///     lock lease  the number (8) of the transaction's lock lease, after the lives; only if flag bit 7 is set
///     decided   a list of transactions with known outcomes: | id 16 | commit timestamp 8, or zero if it aborted |
/// response  | version 1 | status 1 | leader node? | epoch 8 | message? | value? | timestamp 8 | entries | has more 1 | lock? | locked key? |
///
/// bytes     length varint, then the bytes            key, value, UTF-8 text
/// x?        0, or 1 and x
/// list      count varint, then the elements          writes: key and value?; entries: key and value
/// range     | start | end? |
/// slots     | first 2 | last 2 |
/// </code>
/// The enclosing frame carries the length and checksum, and large messages are fragmented. Every length is checked against the remaining
/// bytes, so a malformed message throws <see cref="InvalidDataException"/> before it causes a large allocation. This is format version 1;
/// the handshake's protocol version keeps out newer ones.
/// </remarks>
internal static class ShardCodec
{
    private const byte Version = 1, RetryFlag = 1, ConditionFlag = 2, LockedAtFlag = 4, LifeFlag = 8, AfterFlag = 8, ProgramFlag = 16;
    private const byte ReserveFlag = 16, ReadSinceFlag = 64, LeaseFlag = 128;

    private enum Kind : byte
    {
        None = 0,
        Get = 1,
        Scan = 2,
        Write = 3,
        Ping = 4,
        Validate = 5,
        Transaction = 6,
        GetMany = 7,
        PessimisticLock = 8,
        Wait = 9,
        Changes = 10,
        Watch = 11,
        Admission = 12,
        RowLock = 13,
        KeyLease = 14,

        /// <summary>Precedes the kind of a multi-get or scan of staged writes, with their transaction 16 and sequence number 8.</summary>
        Staged = 20,
    }

    public static void Write(IBufferWriter<byte> target, ShardCall call)
    {
        ShardRequest request = call.Request;
        ShardWriter writer = new(target);
        writer.Byte(Version);
        if (request is ReadRequest { Staged: { } staged })
        {
            writer.Byte((byte)Kind.Staged);
            writer.Id(staged.Transaction);
            writer.UInt64(staged.Sequence);
        }
        writer.Byte((byte)(request switch
        {
            GetRequest => Kind.Get,
            ScanRequest => Kind.Scan,
            WriteRequest => Kind.Write,
            PingRequest => Kind.Ping,
            ValidateRequest => Kind.Validate,
            TransactionRequest => Kind.Transaction,
            GetManyRequest => Kind.GetMany,
            PessimisticLockRequest => Kind.PessimisticLock,
            WaitRequest => Kind.Wait,
            RowLockRequest => Kind.RowLock,
            KeyLeaseRequest => Kind.KeyLease,
            AdmissionRequest => Kind.Admission,
            ChangesRequest => Kind.Changes,
            WatchRequest => Kind.Watch,
            ResumedWrite => throw new ArgumentException("A resumed write stays on its node.", nameof(call)),
        }));
        writer.Int32(call.Shard.Value);
        writer.UInt64(call.Epoch.Value);
        switch (request)
        {
            case GetRequest get:
                writer.Optional(get.ReadAt);
                writer.Bytes(get.Key.Span);
                writer.Decided(get.Decided);
                break;
            case GetManyRequest many:
                writer.UInt64(many.ReadAt.Value);
                writer.Int32(many.BytesMax);
                writer.Keys(many.Keys);
                writer.Decided(many.Decided);
                break;
            case ChangesRequest changes:
                writer.Id(changes.Watch);
                writer.Range(changes.Range);
                writer.Slots(changes.Slots);
                writer.UInt64(changes.After.Value);
                writer.UInt64(changes.UpTo.Value);
                writer.Int32(changes.BytesMax);
                if (changes.MayOmit)
                    writer.Byte(1);
                if (changes.TellsReplaced)
                    writer.Byte(2);
                break;
            case WatchRequest watch:
                writer.Byte((byte)watch.Step);
                writer.Id(watch.Watch);
                writer.Range(watch.Range);
                writer.Slots(watch.Slots);
                writer.UInt64(watch.After.Value);
                writer.Int32(watch.Milliseconds);
                break;
            case ScanRequest scan:
                writer.Range(scan.Range);
                writer.UInt64(scan.ReadAt.Value);
                byte[]? program = scan.EncodedProgram ?? scan.Program?.Encoded;
                writer.Byte((byte)((scan.Reverse ? 1 : 0) | ((int)scan.Content << 1) | (scan.After is null ? 0 : AfterFlag)
                    | (program is null ? 0 : ProgramFlag)));
                if (scan.After is { } after)
                    writer.UInt64(after.Value);
                if (program is not null)
                    writer.Bytes(program);
                writer.Int32(scan.EntriesMax);
                writer.Int32(scan.BytesMax);
                writer.Decided(scan.Decided);
                break;
            case WriteRequest write:
                WriteBody(ref writer, write);
                break;
            case ValidateRequest validate:
                writer.Id(validate.Transaction);
                writer.UInt64(validate.Start.Value);
                writer.UInt64(validate.Age.Value);
                writer.UInt64(validate.Commit.Value);
                writer.Keys(validate.ReadKeys);
                writer.Ranges(validate.ReadRanges);
                writer.Decided(validate.Decided);
                break;
            case PessimisticLockRequest wanted:
                writer.Id(wanted.Transaction);
                writer.UInt64(wanted.Age.Value);
                writer.UInt64(wanted.Start.Value);
                writer.Byte(wanted.MayMove ? (byte)1 : (byte)0);
                writer.Bytes(wanted.Key.Span);
                writer.Decided(wanted.Decided);
                if (IsOfTable(wanted))
                    writer.Byte(0);
                break;
            case AdmissionRequest admission:
                writer.Id(admission.Call);
                writer.Byte(admission.IsOver ? (byte)1 : (byte)0);
                writer.Count(admission.Keys.Count);
                for (int i = 0; i < admission.Keys.Count; i++)
                    writer.UInt64(admission.Keys[i]);
                break;
            case RowLockRequest rows:
                rows.Write(ref writer);
                break;
            case KeyLeaseRequest lease:
                writer.OptionalText(lease.Holder);
                writer.Decided(lease.Decided);
                break;
            case WaitRequest wait:
                writer.Id(wait.Waiter);
                writer.UInt64(wait.Age.Value);
                writer.Id(wait.Holder);
                writer.Bytes(wait.Key);
                writer.Byte(wait.IsOver ? (byte)1 : (byte)0);
                break;
            case TransactionRequest transaction:
                writer.Byte((byte)transaction.Question);
                writer.Id(transaction.Transaction);
                writer.UInt64(transaction.Timestamp.Value);
                writer.Keys(transaction.Keys);
                break;
        }
    }

    /// <exception cref="InvalidDataException">The bytes are not a valid request.</exception>
    public static ShardCall ReadRequest(ReadOnlySpan<byte> bytes)
    {
        ShardReader reader = new(bytes);
        CheckVersion(reader.Byte(), "request");
        StagedUpTo? staged = reader.TryByte((byte)Kind.Staged) ? new(reader.Id(), reader.UInt64()) : null;
        Kind kind = (Kind)reader.Byte();
        ShardId shard = new(reader.Int32());
        Epoch epoch = new(reader.UInt64());
        ShardRequest request = kind switch
        {
            Kind.Get => new GetRequest { ReadAt = reader.OptionalTimestamp(), Key = reader.Bytes(), Decided = reader.Decided() },
            Kind.GetMany => new GetManyRequest
            {
                ReadAt = reader.Timestamp(),
                BytesMax = reader.NotNegative(),
                Keys = reader.Keys() is { Length: > 0 } keys ? keys : throw new InvalidDataException("A multi-get has no keys."),
                Decided = reader.Decided(),
            },
            Kind.Changes => new ChangesRequest
            {
                Watch = reader.Id(),
                Range = reader.Range(),
                Slots = reader.Slots(),
                After = reader.Timestamp(),
                UpTo = reader.Timestamp(),
                BytesMax = reader.NotNegative(),
                MayOmit = reader.TryByte(1),
                TellsReplaced = reader.TryByte(2),
            },
            Kind.Watch => new WatchRequest
            {
                Step = (WatchStep)reader.Byte() is >= WatchStep.Open and <= WatchStep.Follow and WatchStep step
                    ? step
                    : throw new InvalidDataException("A watch request has an unknown step."),
                Watch = reader.Id(),
                Range = reader.Range(),
                Slots = reader.Slots(),
                After = reader.Timestamp(),
                Milliseconds = reader.NotNegative(),
            },
            Kind.Scan => ReadScan(ref reader),
            Kind.Write => ReadWrite(ref reader),
            Kind.Ping => new PingRequest(),
            Kind.Validate => new ValidateRequest
            {
                Transaction = reader.Id(),
                Start = reader.Timestamp(),
                Age = reader.Timestamp(),
                Commit = reader.Timestamp(),
                ReadKeys = reader.Keys(),
                ReadRanges = reader.Ranges(),
                Decided = reader.Decided(),
            },
            Kind.Transaction => ReadTransaction(ref reader),
            Kind.PessimisticLock => ReadLock(ref reader),
            Kind.RowLock => RowLockRequest.Read(ref reader),
            Kind.KeyLease => new KeyLeaseRequest
            {
                Holder = reader.OptionalText() is { Length: > 0 } holder ? holder
                    : throw new InvalidDataException("A lease request names no holder."),
                Decided = reader.Decided(),
            },
            Kind.Admission => ReadAdmission(ref reader),
            Kind.Wait => new WaitRequest
            {
                Waiter = reader.Id(),
                Age = reader.Timestamp(),
                Holder = reader.Id(),
                Key = reader.Bytes(),
                IsOver = reader.Boolean(),
            },
            _ => throw new InvalidDataException($"Unknown shard request kind {(byte)kind}."),
        };
        reader.End();
        if (staged is not null)
        {
            request = request is ReadRequest read and (GetManyRequest or ScanRequest) ? read with { Staged = staged }
                : throw new InvalidDataException($"A shard request of kind {(byte)kind} cannot read staged writes.");
        }
        return new ShardCall(shard, epoch, request);
    }

    public static void Write(IBufferWriter<byte> target, ShardResponse response)
    {
        ShardWriter writer = new(target);
        writer.Byte(Version);
        writer.Byte((byte)response.Status);
        writer.OptionalText(response.LeaderNode);
        writer.UInt64(response.Epoch.Value);
        writer.OptionalText(response.Message);
        writer.OptionalBytes(response.RowLocks?.Encode() ?? response.Value);
        writer.UInt64(response.Timestamp.Value);
        writer.Count(response.Entries.Count);
        foreach (KeyValuePair<byte[], byte[]> entry in response.Entries)
        {
            writer.Bytes(entry.Key);
            writer.Bytes(entry.Value);
        }

        writer.Byte(response.HasMore ? (byte)1 : (byte)0);
        writer.OptionalBytes(response.Lock?.Encode());
        writer.OptionalBytes(response.LockedKey);
    }

    /// <exception cref="InvalidDataException">The bytes are not a valid response.</exception>
    public static ShardResponse ReadResponse(ReadOnlySpan<byte> bytes)
    {
        ShardReader reader = new(bytes);
        CheckVersion(reader.Byte(), "response");
        ShardStatus status = (ShardStatus)reader.Byte();
        if (status is ShardStatus.None or > ShardStatus.Waiting)
            throw new InvalidDataException($"Unknown shard response status {(byte)status}.");
        ShardResponse response = new()
        {
            Status = status,
            LeaderNode = reader.OptionalText(),
            Epoch = new(reader.UInt64()),
            Message = reader.OptionalText(),
            Value = reader.OptionalBytes(),
            Timestamp = reader.Timestamp(),
            Entries = ReadEntries(ref reader),
            HasMore = reader.Boolean(),
            Lock = reader.OptionalBytes() is { } bytesOfLock ? Mvcc.LockRecord.Decode(bytesOfLock) : null,
            LockedKey = reader.OptionalBytes(),
        };
        if (status is ShardStatus.Locked or ShardStatus.Expired or ShardStatus.PessimisticallyLocked
            && (response.Lock is null || response.LockedKey is null))
            throw new InvalidDataException($"A shard response of status {status} lacks its lock.");
        reader.End();
        return response;
    }

    private static ScanRequest ReadScan(ref ShardReader reader)
    {
        KeyRange range = reader.Range();
        Timestamp readAt = reader.Timestamp();
        byte order = reader.Byte();
        ScanContent content = (ScanContent)((order >> 1) & 3);
        bool hasAfter = (order & AfterFlag) != 0;
        if ((order & ~(7 | AfterFlag | ProgramFlag)) != 0 || (hasAfter && content != ScanContent.Versions))
            throw new InvalidDataException($"A scan request has the invalid flags 0x{order:X2}.");
        Timestamp? after = hasAfter ? reader.Timestamp() : null;
        return new ScanRequest
        {
            Range = range,
            ReadAt = readAt,
            Reverse = (order & 1) != 0,
            Content = content,
            After = after,
            EncodedProgram = (order & ProgramFlag) != 0 ? reader.Bytes() : null,
            EntriesMax = reader.NotNegative(),
            BytesMax = reader.NotNegative(),
            Decided = reader.Decided(),
        };
    }

    private static void WriteBody(ref ShardWriter writer, WriteRequest write)
    {
        bool hasLives = write.HasTimeToLive;
        writer.Id(write.Id);
        writer.UInt64(write.KnownTimestamp.Value);
        writer.Byte((byte)((write.IsRetry ? RetryFlag : 0) | (write.HasCondition ? ConditionFlag : 0) | (write.LockedAt.Count > 0
            ? LockedAtFlag : 0) | (hasLives ? LifeFlag : 0) | (write.MayUseReserve ? ReserveFlag : 0)
            | (write.ReadSince.Length > 0 ? ReadSinceFlag : 0) | (write.LockLease != 0 ? LeaseFlag : 0)));
        writer.Byte((byte)write.Step);
        writer.Byte((byte)write.Change);
        writer.UInt64(write.Age.Value);
        writer.UInt64(write.CommitAt.Value);
        writer.Byte(write.Prewrite is null ? (byte)0 : (byte)1);
        if (write.Prewrite is { } prewrite)
        {
            writer.Bytes(prewrite.Primary);
            writer.Count(prewrite.SecondaryKeys.Count);
            foreach (byte[] other in prewrite.SecondaryKeys)
                writer.Bytes(other);
            writer.Byte((byte)((prewrite.IsExplicit ? 1 : 0) | (prewrite.KeepsRowLocks ? 2 : 0)));
        }

        writer.Count(write.Writes.Length);
        for (int i = 0; i < write.Writes.Length; i++)
        {
            PackedWrite each = write.Writes.Read(i);
            writer.Bytes(each.Key);
            writer.Byte(each.IsDelete ? (byte)0 : (byte)1);
            if (!each.IsDelete)
                writer.Bytes(each.Value);
        }

        writer.OptionalBytes(write.ExpectedValue);
        writer.Optional(write.Start);
        writer.Keys(write.ReadKeys);
        writer.Ranges(write.ReadRanges);
        for (int i = 0; i < write.LockedAt.Count; i++)
            writer.UInt64(write.LockedAt[i].Value);
        if (write.ReadSince.Length > 0)
            writer.Count(write.ReadSince.Length);
        foreach (Timestamp since in write.ReadSince)
            writer.UInt64(since.Value);
        for (int i = 0; hasLives && i < write.Writes.Length; i++)
            writer.UInt64((ulong)write.Writes.Read(i).LifeMilliseconds);
        if (write.LockLease != 0)
            writer.UInt64(write.LockLease);
    }

    private static PessimisticLockRequest ReadLock(ref ShardReader reader)
    {
        PessimisticLockRequest request = new()
        {
            Transaction = reader.Id(),
            Age = reader.Timestamp(),
            Start = reader.Timestamp(),
            MayMove = reader.Boolean(),
            Key = reader.Bytes(),
            Decided = reader.Decided(),
        };

        // Version 0.5 writes and reads a flag for a shared lock here, and never sets it.
        if (IsOfTable(request))
            _ = reader.Boolean();
        return request;
    }

    private static bool IsOfTable(PessimisticLockRequest request) => NamespaceKey.NamespaceOf(request.Key.Span) == KeyNamespace.Tables;

    private static AdmissionRequest ReadAdmission(ref ShardReader reader)
    {
        OperationId call = reader.Id();
        bool isOver = reader.Boolean();
        ulong[] keys = new ulong[reader.Count(elementBytesMin: sizeof(ulong))];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = reader.UInt64();
        return new AdmissionRequest { Call = call, IsOver = isOver, Keys = keys };
    }

    private static TransactionRequest ReadTransaction(ref ShardReader reader)
    {
        TransactionRequestKind question = (TransactionRequestKind)reader.Byte();
        if (question == TransactionRequestKind.None || !Enum.IsDefined(question))
            throw new InvalidDataException($"Unknown transaction request kind {(byte)question}.");
        TransactionRequest request = new() { Question = question, Transaction = reader.Id(), Timestamp = reader.Timestamp(), Keys = reader.Keys() };
        return request.Keys.Count > 0
            || question is TransactionRequestKind.Limit or TransactionRequestKind.Close or TransactionRequestKind.HeldLimit
                or TransactionRequestKind.DeletedOnFullDisk
            ? request
            : throw new InvalidDataException($"A transaction request of kind {question} has no key.");
    }

    private static WriteRequest ReadWrite(ref ShardReader reader)
    {
        OperationId id = reader.Id();
        Timestamp known = reader.Timestamp();
        byte flags = reader.Byte();
        if ((flags & ~(RetryFlag | ConditionFlag | LockedAtFlag | LifeFlag | ReserveFlag | ReadSinceFlag | LeaseFlag)) != 0)
            throw new InvalidDataException($"A write request has the unknown flags 0x{flags:X2}.");
        WriteStep step = (WriteStep)reader.Byte();
        ValueChange change = (ValueChange)reader.Byte();
        Timestamp age = reader.Timestamp(), commitAt = reader.Timestamp();
        PrewriteSpec? prewrite = null;
        if (reader.Boolean())
        {
            byte[] primary = reader.Bytes();
            byte[][] others = new byte[reader.Count(elementBytesMin: 1)][];
            for (int i = 0; i < others.Length; i++)
                others[i] = reader.Bytes();
            prewrite = reader.Byte() is <= 3 and var bits
                ? new() { Primary = primary, SecondaryKeys = others, IsExplicit = (bits & 1) != 0, KeepsRowLocks = (bits & 2) != 0 }
                : throw new InvalidDataException("A prewrite has an unknown flag.");
        }

        if (step > WriteStep.Stage || (step == WriteStep.Prewrite) != (prewrite is not null))
            throw new InvalidDataException(
                $"Invalid write request: step {(byte)step} {(prewrite is null ? "without" : "with")} prewrite data.");
        WriteRun writes = ReadWrites(ref reader);
        ReadOnlyMemory<byte>? expected = reader.OptionalMemory();
        Timestamp? start = reader.OptionalTimestamp();
        bool hasCondition = (flags & ConditionFlag) != 0;
        if (writes.Length == 0 ? step != WriteStep.Commit : step == WriteStep.Mark && writes.Length != 1)
            throw new InvalidDataException($"Invalid write request: a {step} with {writes.Length} keys.");
        if (change > ValueChange.Max
            || (change != ValueChange.None && (hasCondition || step != WriteStep.Commit || writes.Length != 1 || writes[0].Value is null)))
            throw new InvalidDataException($"Invalid write request: value change {(byte)change} with {writes.Length} keys.");
        if (hasCondition && (writes.Length != 1 || step != WriteStep.Commit))
            throw new InvalidDataException($"Invalid write request: a compare-and-set with {writes.Length} keys.");
        WriteRequest request = new()
        {
            Id = id,
            KnownTimestamp = known,
            IsRetry = (flags & RetryFlag) != 0,
            MayUseReserve = (flags & ReserveFlag) != 0,
            Step = step,
            Change = change,
            Age = age,
            CommitAt = commitAt,
            Prewrite = prewrite,
            Writes = writes,
            HasCondition = hasCondition,
            ExpectedValue = expected,
            Start = start,
            ReadKeys = reader.Keys(),
            ReadRanges = reader.Ranges(),
            LockedAt = (flags & LockedAtFlag) != 0 ? ReadLockedAt(ref reader, writes.Length) : [],
            ReadSince = (flags & ReadSinceFlag) != 0 ? ReadLockedAt(ref reader, reader.Count(elementBytesMin: sizeof(ulong))) : [],
        };
        if (request.ReadSince.Length > request.ReadKeys.Count)
            throw new InvalidDataException("Invalid write request: it has more read timestamps than read keys.");
        if ((flags & LifeFlag) != 0)
            request = request with { Writes = ReadLives(ref reader, writes) };
        return (flags & LeaseFlag) != 0 ? request with { LockLease = reader.UInt64() } : request;
    }

    private static WriteRun ReadWrites(ref ShardReader reader)
    {
        int count = reader.Count(elementBytesMin: 2);
        EntryBuffer writes = new(count, reader.BytesLeft + ((long)count * WriteRun.BytesOf(keyBytes: 0, valueBytes: 0)));
        while (writes.Count < count)
        {
            ReadOnlySpan<byte> key = reader.Span();
            writes.Add(reader.Boolean() ? new PackedWrite(key, reader.Span()) : new PackedWrite(key, [], isDelete: true));
        }

        return writes.Run;
    }

    private static WriteRun ReadLives(ref ShardReader reader, WriteRun writes)
    {
        KeyWrite[] expiring = [.. writes];
        foreach (ref KeyWrite write in expiring.AsSpan())
        {
            write = write with { LifeMilliseconds = (long)reader.UInt64() };
            if (write.LifeMilliseconds < 0 || (write.LifeMilliseconds > 0 && write.Value is null))
                throw new InvalidDataException("Invalid write request: a time to live is negative or belongs to a delete.");
        }

        return WriteRun.Of(expiring);
    }

    private static Timestamp[] ReadLockedAt(ref ShardReader reader, int count)
    {
        Timestamp[] lockedAt = new Timestamp[count];
        for (int i = 0; i < count; i++)
            lockedAt[i] = reader.Timestamp();
        return count > 0 ? lockedAt : throw new InvalidDataException("Invalid write request: it has lock timestamps but no key.");
    }

    private static KeyValuePair<byte[], byte[]>[] ReadEntries(ref ShardReader reader)
    {
        KeyValuePair<byte[], byte[]>[] entries = new KeyValuePair<byte[], byte[]>[reader.Count(elementBytesMin: 2)];
        for (int i = 0; i < entries.Length; i++)
            entries[i] = new(reader.Bytes(), reader.Bytes());
        return entries;
    }

    private static void CheckVersion(byte version, string what)
    {
        if (version != Version)
            throw new InvalidDataException($"Cannot read a shard {what} of version {version}; this build reads version {Version}.");
    }
}
