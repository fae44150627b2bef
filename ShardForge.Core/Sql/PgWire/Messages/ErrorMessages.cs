using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Messages;

/// <summary>Writes ErrorResponse and NoticeResponse messages.</summary>
internal static class ErrorMessages
{
    /// <summary>
    /// Writes an ErrorResponse. <paramref name="isFatal"/> selects the severity FATAL, after which the connection is closed.
    /// </summary>
    public static void WriteError(this MessageWriter writer, SqlException error, bool isFatal = false)
    {
        writer.Begin('E');
        string severity = isFatal ? "FATAL" : "ERROR";
        Write(writer, 'S', severity);
        Write(writer, 'V', severity);
        Write(writer, 'C', error.SqlState);
        Write(writer, 'M', error.Message);
        Write(writer, 'D', error.Detail);
        Write(writer, 'H', error.Hint);
        Write(writer, 'P', error.Position > 0 ? error.Position.ToString(CultureInfo.InvariantCulture) : null);
        Write(writer, 'W', error.Where);
        Write(writer, 's', error.SchemaName);
        Write(writer, 't', error.TableName);
        Write(writer, 'c', error.ColumnName);
        Write(writer, 'd', error.DataTypeName);
        Write(writer, 'n', error.ConstraintName);
        Write(writer, 'R', error.Routine);
        writer.WriteByte(0);
        writer.End();
    }

    public static void WriteNotice(this MessageWriter writer, ShardForgeNotice notice)
    {
        writer.Begin('N');
        Write(writer, 'S', notice.Severity);
        Write(writer, 'V', notice.Severity);
        Write(writer, 'C', notice.SqlState);
        Write(writer, 'M', notice.Message);
        Write(writer, 'D', notice.Detail);
        Write(writer, 'H', notice.Hint);
        writer.WriteByte(0);
        writer.End();
    }

    private static void Write(MessageWriter writer, char field, string? value)
    {
        if (value is null)
            return;
        writer.WriteByte((byte)field);
        writer.WriteText(value.Replace('\0', ' '));
    }
}
