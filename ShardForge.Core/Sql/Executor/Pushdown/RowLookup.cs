using System.Buffers;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>Finds the rows of index entries, and filters rows, on the node of a shard's leader.</summary>
/// <remarks><code>
/// lookup   | head of rows, or nothing | bytes of the entries' head 4 | (type, descending 1, NULLs first 1) … | optional filter |
/// </code>
/// The filter is a program of <see cref="PushdownCodec"/>. A row for which it fails is sent, so that the statement raises the error if
/// it gets that far.
/// </remarks>
internal sealed class RowLookup(byte[] rowHead, int headBytes, KeyColumn[] columns, PushdownProgram? filter) : IRowLookup
{
    // Ends the filtering well before the requester's timeout, however slow the expressions are.
    private static readonly TimeSpan s_timeMax = TimeSpan.FromMilliseconds(200);

    private readonly long _begun = TimeProvider.System.GetTimestamp();

    public bool FetchesRows => rowHead.Length > 0;

    /// <param name="index">An index that <see cref="IndexLayout.IsBesideRows"/>, or null if no rows are to be fetched.</param>
    /// <param name="filter">The encoded filter for the rows, or null.</param>
    /// <param name="run">The statement's execution state.</param>
    public static byte[] Encode(IndexLayout? index, byte[]? filter, StatementRun run)
    {
        ArrayBufferWriter<byte> bytes = new();
        ShardWriter writer = new(bytes);
        ExpressionCodec parts = new(bytes, [], [], run);
        writer.Bytes(index is null ? [] : index.RowHead);
        writer.Int32(index?.HeadBytes ?? 0);
        writer.Count(index?.Columns.Length ?? 0);
        foreach (KeyColumn column in index?.Columns ?? [])
        {
            parts.Write(KeyEncoding.StandInFor(column.Type));
            parts.Write(column.IsDescending);
            parts.Write(column.IsNullsFirst);
        }

        writer.OptionalBytes(filter);
        return bytes.WrittenSpan.ToArray();
    }

    /// <summary>Deserializes a lookup from another node. Returns null if this build cannot run it.</summary>
    public static IRowLookup? TryDecode(byte[] bytes, CancellationToken cancellationToken)
    {
        try
        {
            ShardReader reader = new(bytes);
            (byte[] head, int entryHeadBytes) = (reader.Bytes(), reader.NotNegative());
            KeyColumn[] key = new KeyColumn[reader.Count(elementBytesMin: 1)];
            for (int i = 0; i < key.Length; i++)
                key[i] = new KeyColumn(ExpressionCodec.ReadType(ref reader), reader.Boolean(), reader.Boolean());
            return new RowLookup(head, entryHeadBytes, key,
                reader.OptionalBytes() is { } program ? PushdownCodec.TryDecode(program, cancellationToken) as PushdownProgram : null);
        }
        catch (Exception error) when (error is InvalidDataException or SqlException)
        {
            return null;
        }
    }

    public byte[] RowKeyOf(ReadOnlySpan<byte> entryKey)
    {
        ReadOnlySpan<byte> rest = entryKey[headBytes..];
        foreach (KeyColumn column in columns)
            KeyEncoding.Skip(ref rest, column);
        return [.. rowHead, .. rest];
    }

    public bool Rejects(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        if (filter is null || TimeProvider.System.GetElapsedTime(_begun) > s_timeMax)
            return false;
        try
        {
            filter.Decoder.Read(key, value, filter.Seed);
            return !FilterNode.Holds(filter.Filter, filter.Seed, filter.Run);
        }
        catch (SqlException)
        {
            return false;
        }
    }
}
