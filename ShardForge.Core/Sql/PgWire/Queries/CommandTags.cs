using System.Globalization;
using System.Text;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>Writes the CommandComplete message, with a tag such as <c>SELECT 3</c>, <c>INSERT 0 1</c> or <c>CREATE TABLE</c>.</summary>
internal static class CommandTags
{
    private const int DigitsMax = 20;

    /// <summary>Writes CommandComplete. <paramref name="rowCount"/> is the number of rows that were sent.</summary>
    public static void WriteCompletion(this MessageWriter writer, StatementResult result, long rowCount)
    {
        long count = result.ChangedCount >= 0 ? result.ChangedCount : rowCount;
        writer.Begin('C');
        writer.Advance(Encoding.UTF8.GetBytes(result.Tag, writer.GetSpan(Encoding.UTF8.GetMaxByteCount(result.Tag.Length))));
        if (result.Tag is "SELECT" or "INSERT" or "UPDATE" or "DELETE" or "MERGE" or "FETCH" or "MOVE" or "COPY")
        {
            // The zero was the new row's OID in old PostgreSQL versions.
            foreach (byte next in result.Tag == "INSERT" ? " 0 "u8 : " "u8)
                writer.WriteByte(next);
            count.TryFormat(writer.GetSpan(DigitsMax), out int length, provider: CultureInfo.InvariantCulture);
            writer.Advance(length);
        }

        writer.WriteByte(0);
        writer.End();
    }
}
