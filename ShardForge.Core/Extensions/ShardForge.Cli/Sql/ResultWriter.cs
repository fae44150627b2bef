using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using ShardForge.Admin;

namespace ShardForge.Cli.Sql;

/// <summary>Streams statement results as a table, in the text format of COPY, in expanded form, or as JSON.</summary>
internal sealed class ResultWriter(Session session)
{
    /// <summary>A longer result is printed as several tables, because it may not fit in memory.</summary>
    private const int TableRowsMax = 1_000;

    private static readonly JsonWriterOptions s_json = new()
    {
        Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping,
        SkipValidation = true,
    };

    private readonly ToolOutput _output = session.Output;
    private readonly List<IReadOnlyList<string?>> _rows = [];
    private IReadOnlyList<SqlColumn> _columns = [];
    private long _count;
    private bool _isListOpen, _isResultOpen;

    /// <summary>Whether each row is printed as a block with one line per column, like psql's <c>\x</c>.</summary>
    public bool IsExpanded { get; set; }

    /// <summary>Whether JSON results are written as the items of one array, because there may be several.</summary>
    public bool IsInList { get; init; }

    /// <summary>Whether a transaction was open after the last statement.</summary>
    public bool IsInTransaction { get; private set; }

    /// <summary>Whether a COMMIT was among the statements.</summary>
    public bool HasCommitted { get; private set; }

    /// <summary>Runs statements, and writes their results. The data of <c>COPY … TO STDOUT</c> has no place in JSON.</summary>
    public Task RunAsync(IAdminSqlSession sql, string text, bool hasCopy, CancellationToken cancellationToken) => WriteAsync(
        hasCopy && !_output.IsJson ? sql.CopyToAsync(text, cancellationToken) : sql.RunAsync(text, cancellationToken), cancellationToken);

    /// <summary>Writes the parts of the results as they arrive.</summary>
    public async Task WriteAsync(IAsyncEnumerable<SqlPart> parts, CancellationToken cancellationToken)
    {
        bool hasColumns = false;
        await foreach (SqlPart part in parts.WithCancellation(cancellationToken))
        {
            foreach (string notice in part.Notices)
                await session.TellAsync($"{string.Join('\n', notice.Split('\n').Select(SqlCell.Show))}");
            if (part.Columns is not null)
            {
                (_columns, _count, hasColumns) = (part.Columns, 0, true);
                if (_output.IsJson)
                    await BeginJsonAsync(part.Columns);
            }

            if (!part.Data.IsEmpty)
                await session.Console.WriteBytesAsync(part.Data, cancellationToken);
            foreach (IReadOnlyList<string?> row in part.Rows)
                await WriteAsync(row);
            if (part.Done is null)
                continue;
            await EndAsync(part.Done, hasColumns);
            IsInTransaction = part.IsInTransaction;
            HasCommitted |= part.Done == "COMMIT";
            hasColumns = false;
        }
    }

    /// <summary>Closes the JSON after the last result, even if an error cut that result short.</summary>
    public async Task EndListAsync()
    {
        if (_isResultOpen)
            await _output.WriteLineAsync("],\"command\":null}");
        if (IsInList)
            await _output.WriteLineAsync(_isListOpen ? "]" : "[]");
    }

    /// <summary>Forgets the open transaction and the buffered rows, after the transaction or session has ended.</summary>
    public void Reset()
    {
        IsInTransaction = false;
        _rows.Clear();
    }

    private async Task BeginJsonAsync(IReadOnlyList<SqlColumn> columns)
    {
        if (IsInList)
            await session.Console.Output.WriteAsync(_isListOpen ? "," : "[");
        _isListOpen = _isResultOpen = true;
        await session.Console.Output.WriteAsync(Head(columns));
    }

    private async Task WriteAsync(IReadOnlyList<string?> row)
    {
        _count++;
        if (_output.IsJson)
        {
            await session.Console.Output.WriteAsync(_count == 1 ? ToJson(row) : $",\n{ToJson(row)}");
        }
        else if (IsExpanded)
        {
            await _output.WriteLineAsync($"-[ {_count} ]-");
            int width = _columns.Max(static column => SqlCell.Show(column.Name).Length);
            Func<string?, string> show = _output.IsForPeople ? SqlCell.Show : SqlCell.ToCopyText;
            for (int i = 0; i < row.Count; i++)
                await _output.WriteLineAsync($"{SqlCell.Show(_columns[i].Name).PadRight(width)}   {show(row[i])}");
        }
        else if (!_output.IsForPeople)
        {
            // COPY FROM would skip a byte order mark at the start of its data.
            string line = string.Join('\t', row.Select(SqlCell.ToCopyText));
            await _output.WriteLineAsync(_count == 1 && line.StartsWith('\uFEFF') ? $"\\{line}" : line);
        }
        else
        {
            _rows.Add(row);
            if (_rows.Count == TableRowsMax)
                await WriteTableAsync();
        }
    }

    private async Task EndAsync(string done, bool hasColumns)
    {
        if (_output.IsJson)
        {
            if (!hasColumns)
                await BeginJsonAsync([]);
            await _output.WriteLineAsync($"],\"command\":{JsonSerializer.Serialize(done, CliJson.Plain.String)}}}");
            _isResultOpen = false;
        }
        else if (!hasColumns)
        {
            await session.TellAsync($"{done}");
        }
        else if (_output.IsForPeople)
        {
            if (!IsExpanded && (_rows.Count > 0 || _count == 0))
                await WriteTableAsync();
            await _output.WriteLineAsync(_count == 1 ? "(1 row)" : $"({_count:N0} rows)");
        }
    }

    private async Task WriteTableAsync()
    {
        if (_columns.Count > 0)
            await _output.WriteRowsAsync([.. _columns.Select(static column => SqlCell.Show(column.Name))],
                _rows.Select(static row => row.Select(SqlCell.Show).ToArray()));
        _rows.Clear();
    }

    private static string Head(IReadOnlyList<SqlColumn> columns) => Write(writer =>
    {
        writer.WriteStartObject();
        writer.WriteStartArray("columns");
        foreach (SqlColumn column in columns)
            writer.WriteStringValue(column.Name);
        writer.WriteEndArray();
        writer.WriteStartArray("types");
        foreach (SqlColumn column in columns)
            writer.WriteStringValue(column.Type);
        writer.WriteEndArray();
        writer.WriteStartArray("rows");
    });

    private string ToJson(IReadOnlyList<string?> row) => Write(writer =>
    {
        writer.WriteStartArray();
        for (int i = 0; i < row.Count; i++)
            SqlCell.WriteJson(writer, row[i], _columns[i].Type);
        writer.WriteEndArray();
    });

    private static string Write(Action<Utf8JsonWriter> write)
    {
        using MemoryStream stream = new();
        using (Utf8JsonWriter writer = new(stream, s_json))
            write(writer);
        return Encoding.UTF8.GetString(stream.GetBuffer().AsSpan(0, (int)stream.Length));
    }
}
