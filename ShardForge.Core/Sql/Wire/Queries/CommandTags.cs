using System.Globalization;
using System.Text;
using ShardForge.Sql.Session;
using ShardForge.Sql.Wire.Messages;

namespace ShardForge.Sql.Wire.Queries;

/// <summary>What a client is told at the end of a statement: <c>SELECT 3</c>, <c>INSERT 0 1</c>, <c>CREATE TABLE</c>.</summary>
internal static class CommandTags
{
    private const int DigitsMax = 20;

    /// <summary><paramref name="rowCount"/>: rows that were sent.</summary>
    public static void WriteCompletion(this MessageWriter writer, StatementResult result, long rowCount)
    {
        long count = result.ChangedCount >= 0 ? result.ChangedCount : rowCount;
        writer.Begin('C');
        writer.Advance(Encoding.UTF8.GetBytes(result.Tag, writer.GetSpan(Encoding.UTF8.GetMaxByteCount(result.Tag.Length))));
        if (result.Tag is "SELECT" or "INSERT" or "UPDATE" or "DELETE" or "MERGE" or "FETCH" or "MOVE" or "COPY")
        {
            // The zero was once the number of the new row.
            foreach (byte next in result.Tag == "INSERT" ? " 0 "u8 : " "u8)
                writer.WriteByte(next);
            count.TryFormat(writer.GetSpan(DigitsMax), out int length, provider: CultureInfo.InvariantCulture);
            writer.Advance(length);
        }

        writer.WriteByte(0);
        writer.End();
    }
}
