using System.Buffers;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>An entry of a range. <paramref name="Row"/> is the row that it points to, or null if the shard has not sent that.</summary>
internal readonly record struct LookupEntry(byte[] Key, byte[] Value, byte[]? Row);

/// <summary>The first entries of a range. The rest lies beyond the key <paramref name="Last"/>, which is null if there is none.</summary>
internal sealed record LookupPage(List<LookupEntry> Entries, byte[]? Last);

/// <summary>Asks a shard's leader for the first entries of several ranges, filtered and with their rows, in one request.</summary>
/// <remarks><code>
/// program   | 129 | wanted 4 | ranges | optional row lookup |
/// answer    for each of the first ranges: | (1 | key | value | optional row) … | 0 | optional last key |
/// </code>
/// The program travels in a scan of its first range, which gives the timestamp, the direction, and the limits for each range. A replica
/// that gets the scan directly, or does not know the program, returns that range's entries. The leader answers with ordinary scans and
/// gets at one timestamp, so R07 holds for each of them.
/// </remarks>
/// <param name="Ranges">The ranges to read.</param>
/// <param name="Wanted">The number of entries after which a range's page ends. Rejected entries do not count.</param>
/// <param name="RowLookup">An encoded <see cref="IRowLookup"/>, or null for the entries as they are.</param>
internal sealed record LookupProgram(IReadOnlyList<KeyRange> Ranges, int Wanted, byte[]? RowLookup)
{
    // The first byte of any other program is below this.
    private const byte Mark = 129;
    private const int AnswerBytesMax = 2 * 1024 * 1024;

    /// <returns>Null if the bytes are another kind of program, or invalid.</returns>
    public static LookupProgram? TryDecode(byte[] bytes)
    {
        try
        {
            ShardReader reader = new(bytes);
            return reader.TryByte(Mark) && (reader.Int32(), reader.Ranges()) is ( > 0 and int wanted, [_, ..] ranges)
                ? new LookupProgram(ranges, wanted, reader.OptionalBytes()) : null;
        }
        catch (InvalidDataException)
        {
            return null;
        }
    }

    public static List<LookupPage> DecodeAnswer(ReadOnlySpan<byte> answer)
    {
        List<LookupPage> pages = [];
        ShardReader reader = new(answer);
        do
        {
            List<LookupEntry> entries = [];
            while (reader.Boolean())
                entries.Add(new LookupEntry(reader.Bytes(), reader.Bytes(), reader.OptionalBytes()));
            pages.Add(new LookupPage(entries, reader.OptionalBytes()));
        }
        while (!reader.IsAtEnd);
        return pages;
    }

    public byte[] Encode()
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        writer.Byte(Mark);
        writer.Int32(Wanted);
        writer.Ranges(Ranges);
        writer.OptionalBytes(RowLookup);
        return bytes.WrittenSpan.ToArray();
    }

    /// <summary>Runs the program. A refusal of the first range is the answer, and a later one ends the answer before its range.</summary>
    public async ValueTask<ShardResponse> RunAsync(
        ScanRequest scan, IRowLookup? lookup, Func<ReadRequest, ValueTask<ShardResponse>> readAsync)
    {
        ArrayBufferWriter<byte> answer = new();
        ShardResponse? first = null;
        for (int i = 0; i < Ranges.Count && answer.WrittenCount < AnswerBytesMax; i++)
        {
            ShardResponse page = await readAsync(scan with { Range = Ranges[i], EncodedProgram = null }).ConfigureAwait(false);
            first ??= page;
            if (page.Status != ShardStatus.Ok)
                break;
            int count = lookup is { FetchesRows: true }
                ? await AddWithRowsAsync(answer, page.Entries, scan, lookup, readAsync).ConfigureAwait(false)
                : Add(answer, page.Entries, lookup);
            new ShardWriter(answer).Byte(0);
            new ShardWriter(answer).OptionalBytes(page.HasMore || count < page.Entries.Count ? page.Entries[count - 1].Key : null);
        }

        return answer.WrittenCount == 0 ? first! : first! with { Entries = [new([], answer.WrittenSpan.ToArray())], HasMore = false };
    }

    /// <returns>The number of entries that were looked at.</returns>
    private int Add(ArrayBufferWriter<byte> answer, IReadOnlyList<KeyValuePair<byte[], byte[]>> entries, IRowLookup? lookup)
    {
        int at = 0;
        for (int kept = 0; at < entries.Count && kept < Wanted; at++)
        {
            if (lookup?.Rejects(entries[at].Key, entries[at].Value) == true)
                continue;
            Write(answer, entries[at], row: null);
            kept++;
        }

        return at;
    }

    /// <summary>Adds entries with their rows. If those are too large or cannot be read now, the asking node fetches them.</summary>
    /// <returns>The number of entries that were looked at.</returns>
    private async ValueTask<int> AddWithRowsAsync(ArrayBufferWriter<byte> answer, IReadOnlyList<KeyValuePair<byte[], byte[]>> entries,
        ScanRequest scan, IRowLookup lookup, Func<ReadRequest, ValueTask<ShardResponse>> readAsync)
    {
        int at = 0, kept = 0;
        for (long bytesLeft = scan.BytesMax; at < entries.Count && kept < Wanted && bytesLeft > 0;)
        {
            // The batches grow while the filter rejects their rows.
            ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[Math.Min(entries.Count - at, Math.Max(Wanted - kept, at))];
            for (int i = 0; i < keys.Length; i++)
                keys[i] = lookup.RowKeyOf(entries[at + i].Key);
            GetManyRequest get = new() { Keys = keys, ReadAt = scan.ReadAt, BytesMax = scan.BytesMax, Decided = scan.Decided };
            if (await readAsync(get).ConfigureAwait(false) is not { Status: ShardStatus.Ok } found)
                break;
            byte[]?[] rows = new byte[]?[keys.Length];
            for (int i = 0, count = ValuePage.Read(found.Value, rows); i < count && kept < Wanted; i++, at++)
            {
                if (rows[i] is not { } row || lookup.Rejects(keys[i].Span, row))
                    continue;
                bytesLeft -= row.Length;
                Write(answer, entries[at], bytesLeft >= 0 ? row : null);
                kept++;
            }
        }

        for (; at < entries.Count && kept < Wanted; at++, kept++)
            Write(answer, entries[at], row: null);
        return at;
    }

    private static void Write(ArrayBufferWriter<byte> answer, KeyValuePair<byte[], byte[]> entry, byte[]? row)
    {
        ShardWriter writer = new(answer);
        writer.Byte(1);
        writer.Bytes(entry.Key);
        writer.Bytes(entry.Value);
        writer.OptionalBytes(row);
    }
}
