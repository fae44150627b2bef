namespace ShardForge.Consensus.NodeLog;

/// <summary>Reads entries from segment files, and verifies the checksum and identity of every record.</summary>
/// <remarks>The methods are thread-safe. The caller must have pinned the segments.</remarks>
internal static class LogSegmentReader
{
    private const int RunBytesMax = 1024 * 1024, GapBytesMax = 16 * 1024;

    /// <summary>Reads several entries, with a single file read for those that lie close together in a segment.</summary>
    public static void ReadEntries(List<LogReadRequest> requests, Action<int, ReadOnlyMemory<byte>> found)
    {
        for (int i = 0; i < requests.Count;)
        {
            LogReadRequest request = requests[i];
            if (request.Parts is not null)
            {
                found(request.Position, ReadParts(request));
                i++;
                continue;
            }

            int end = i + 1;
            long runEnd = request.Place.Offset + request.Place.RecordBytes;
            for (; end < requests.Count && requests[end].Parts is null; end++)
            {
                RecordLocation next = requests[end].Place;
                if (!ReferenceEquals(next.Segment, request.Place.Segment) || next.Offset < runEnd || next.Offset > runEnd + GapBytesMax ||
                    next.Offset + next.RecordBytes - request.Place.Offset > RunBytesMax)
                    break;
                runEnd = next.Offset + next.RecordBytes;
            }

            byte[] run = ReadBytes(request.Place.Segment, request.Place.Offset, (int)(runEnd - request.Place.Offset));
            for (; i < end; i++)
            {
                RecordLocation place = requests[i].Place;
                Memory<byte> record = run.AsMemory((int)(place.Offset - request.Place.Offset), place.RecordBytes);
                LogRecordView view = Check(record.Span, place, requests[i].Entry.Owner.Replica);
                CheckEntry(view.Kind, view.Body, requests[i].Entry, place);
                found(requests[i].Position, record[(LogFormat.RecordHeaderBytes + LogFormat.EntryHeadBytes)..]);
            }
        }
    }

    private static ReadOnlyMemory<byte> ReadParts(LogReadRequest request)
    {
        byte[] body = new byte[request.Entry.BodyBytes];
        LogRecordKind kind = default;
        int done = 0;
        foreach (RecordLocation place in request.Parts!)
        {
            byte[] record = ReadBytes(place.Segment, place.Offset, place.RecordBytes);
            LogRecordView view = Check(record, place, request.Entry.Owner.Replica);
            if (view.Kind != LogRecordKind.Fragment || !LogBody.TryReadFragment(view.Body, out int totalBytes, out int at, out kind)
                || totalBytes != body.Length || at != done)
                throw new CorruptionException(
                    place.Segment.Path, place.Offset,
                    $"expected the fragment of entry {request.Entry.Index} of {request.Entry.Owner.Replica} at byte {done:N0}.");
            view.Body[LogFormat.FragmentHeadBytes..].CopyTo(body.AsSpan(done));
            done += view.Body.Length - LogFormat.FragmentHeadBytes;
        }

        CheckEntry(kind, body, request.Entry, request.Place);
        return body.AsMemory(LogFormat.EntryHeadBytes);
    }

    private static byte[] ReadBytes(LogSegment segment, long offset, int bytes)
    {
        byte[] buffer = new byte[bytes];
        int read = segment.File.Read(buffer, offset);
        return read == bytes ? buffer : throw new CorruptionException(segment.Path, offset + read, "the file ends inside a record.");
    }

    private static LogRecordView Check(ReadOnlySpan<byte> record, RecordLocation place, ReplicaId replica)
    {
        if (!LogFormat.TryReadRecord(record, place.Segment.Seed, place.Offset, out LogRecordView view, out LogRecordFault fault))
            throw new CorruptionException(
                place.Segment.Path, place.Offset,
                $"record of {replica}: the {(fault == LogRecordFault.Length ? "length" : "CRC-32C")} is wrong.");
        if (view.Replica != replica || view.RecordBytes != place.RecordBytes)
            throw new CorruptionException(
                place.Segment.Path, place.Offset,
                $"expected a record of {replica} with {place.RecordBytes:N0} bytes, but found one of {view.Replica} with "
                + $"{view.RecordBytes:N0}.");
        return view;
    }

    private static void CheckEntry(LogRecordKind kind, ReadOnlySpan<byte> body, LogEntry entry, RecordLocation place)
    {
        if (kind is not (LogRecordKind.Entry or LogRecordKind.RewrittenEntry) || !LogBody.TryReadEntry(
            body, out LogIndex index, out Term term, out _) ||
            index != entry.Index || term != entry.Term || body.Length != entry.BodyBytes)
            throw new CorruptionException(
                place.Segment.Path, place.Offset,
                $"expected entry {entry.Index} (term {entry.Term}) of {entry.Owner.Replica}, but found another record.");
    }
}

/// <summary>An entry to read, with its disk positions as captured under the replica's lock.</summary>
internal readonly record struct LogReadRequest(LogEntry Entry, RecordLocation Place, RecordLocation[]? Parts, int Position);
