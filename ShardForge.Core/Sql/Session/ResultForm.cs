using System.Buffers;
using System.Text;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>How a client is going to get the result of a statement: in which formats, and whether with the names of the columns.</summary>
internal readonly record struct ResultForm(FormatCodes Formats, bool HasNames)
{
    /// <summary>Encodes what may fail to be encoded, and discards the bytes. The result's rows must allow a second reading.</summary>
    /// <remarks>
    /// PostgreSQL sends the rows before it commits, so a character that the client's encoding lacks rolls the statement back. An autocommit
    /// statement sends them after its commit, because it may be retried until then.
    /// </remarks>
    public async ValueTask RehearseAsync(StatementResult result, SqlSession session, CancellationToken cancellationToken)
    {
        IReadOnlyList<ResultColumn> columns = result.Columns;
        Formats.CheckResult(columns.Count);
        ClientEncoding? encoding = session.Client is null ? null : session.Settings.View.ClientEncoding;
        if (encoding is null && !columns.Any(MayHoldAnyType))
            return;
        ArrayBufferWriter<byte> discarded = new();
        foreach (ResultColumn column in HasNames ? columns : [])
            encoding?.Write(Encoding.UTF8.GetBytes(column.Name), discarded);
        await foreach (List<SqlValue[]> rows in result.Rows.ConfigureAwait(false))
        {
            cancellationToken.ThrowIfCancellationRequested();
            foreach (SqlValue[] row in rows)
            {
                discarded.ResetWrittenCount();
                for (int i = 0; i < columns.Count; i++)
                {
                    if (!row[i].IsNull)
                        ClientValues.Write(encoding, columns[i].Type, row[i], Formats.IsBinary(i), discarded, session.Context);
                }
            }
        }
    }

    // A record may have a field of a type without an external form.
    private static bool MayHoldAnyType(ResultColumn column) => (column.Type.Element ?? column.Type).IsPseudo;
}
