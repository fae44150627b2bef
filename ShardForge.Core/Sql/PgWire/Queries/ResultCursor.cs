using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgWire.Queries;

/// <summary>Sends a result as RowDescription and DataRow messages, all at once or a limited number of rows at a time.</summary>
internal sealed class ResultCursor(StatementResult result, FormatCodes formats) : IAsyncDisposable
{
    private readonly IAsyncEnumerator<List<SqlValue[]>> _batches = result.Rows.GetAsyncEnumerator();
    private List<SqlValue[]> _batch = [];
    private int _next;

    public bool IsAtEnd { get; private set; }

    public bool IsOnRow => _next > 0 && !IsAtEnd;

    public static void WriteColumns(MessageWriter writer, IReadOnlyList<ResultColumn> columns, FormatCodes formats)
    {
        writer.Begin('T');
        writer.WriteInt16(columns.Count);
        for (int i = 0; i < columns.Count; i++)
        {
            ResultColumn column = columns[i];
            writer.WriteText(column.Name, mustBeExact: true);
            writer.WriteInt32((int)column.Origin.Relation);
            writer.WriteInt16(column.Origin.Number);
            writer.WriteInt32((int)column.Type.Oid);
            writer.WriteInt16(column.Type.Length);
            writer.WriteInt32(column.Modifier);
            writer.WriteInt16(formats.IsBinary(i) ? 1 : 0);
        }

        writer.End();
    }

    /// <summary>Sends up to <paramref name="rowsMax"/> rows, or all if it is 0, and waits if the client reads slowly.</summary>
    /// <remarks>Without a <paramref name="writer"/>, the rows are skipped.</remarks>
    /// <returns>The number of rows that were sent.</returns>
    public async ValueTask<long> WriteAsync(
        MessageWriter? writer, long rowsMax, EvaluationContext context, CancellationToken cancellationToken)
    {
        long count = 0;
        ClientEncoding? encoding = writer?.Settings?.View.ClientEncoding;
        while (rowsMax == 0 || count < rowsMax)
        {
            if (_next == _batch.Count)
            {
                if (!await _batches.MoveNextAsync().ConfigureAwait(false))
                {
                    IsAtEnd = true;
                    break;
                }

                (_batch, _next) = (_batches.Current, 0);
                continue;
            }

            SqlValue[] row = _batch[_next++];
            count++;
            if (writer is null)
                continue;
            WriteRow(writer, row, encoding, context);
            if (writer.IsFull)
                await writer.FlushAsync(cancellationToken).ConfigureAwait(false);
        }

        return count;
    }

    private void WriteRow(MessageWriter writer, SqlValue[] row, ClientEncoding? encoding, EvaluationContext context)
    {
        writer.Begin('D');
        writer.WriteInt16(row.Length);
        for (int i = 0; i < row.Length; i++)
        {
            if (row[i].IsNull)
            {
                writer.WriteInt32(-1);
                continue;
            }

            int part = writer.BeginPart();
            ClientValues.Write(encoding, result.Columns[i].Type, row[i], formats.IsBinary(i), writer, context);
            writer.EndPart(part);
        }

        writer.End();
    }

    public ValueTask DisposeAsync() => _batches.DisposeAsync();
}
