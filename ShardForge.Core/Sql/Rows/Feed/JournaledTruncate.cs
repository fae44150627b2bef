using System.Buffers;
using ShardForge.Sql.Rows.Encodings;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>A TRUNCATE statement in a journal. It is decoded with the catalog in which its tables still have their rows.</summary>
/// <remarks><code>New    | options | id of a table | … |     as integers of a key</code></remarks>
/// <param name="Options">The bits of pgoutput's Truncate message.</param>
/// <param name="Tables">The ids of the recorded tables that it empties, with their partitions and cascades.</param>
internal sealed record JournaledTruncate(TruncateOptions Options, IReadOnlyList<long> Tables)
{
    public static JournaledTruncate Of(JournalRecord record)
    {
        ReadOnlySpan<byte> bytes = record.New;
        TruncateOptions options = (TruncateOptions)KeyEncoding.ReadInteger(ref bytes);
        List<long> tables = [];
        while (!bytes.IsEmpty)
            tables.Add(KeyEncoding.ReadInteger(ref bytes));
        return new(options, tables);
    }

    public JournalRecord ToRecord()
    {
        ArrayBufferWriter<byte> bytes = new();
        foreach (long number in Tables.Prepend((long)Options))
            KeyEncoding.AppendInteger(bytes, number);
        return new(JournalAction.Truncate, JournalRecord.NoRow, bytes.WrittenSpan.ToArray());
    }
}

/// <summary>The options of TRUNCATE. The numbers are stored and sent.</summary>
[Flags]
internal enum TruncateOptions
{
    None = 0,
    Cascade = 1,
    RestartIdentity = 2,
}
