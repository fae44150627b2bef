using System.Globalization;
using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Spectre.Console;

namespace ShardForge.Cli;

/// <summary>Writes results: a table on a terminal, tab-separated lines in a pipe, or JSON with <c>--json</c>.</summary>
internal sealed class ToolOutput(ToolConsole console, bool isJson, bool isTable)
{
    /// <summary>Tables are effectively unlimited in width, so that the terminal wraps long lines and nothing is truncated.</summary>
    private const int TableWidthMax = 100_000;

    private static readonly JsonWriterOptions s_compact = new() { Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };
    private static readonly JsonWriterOptions s_indented = s_compact with { Indented = true };

    public bool IsJson => isJson;

    /// <summary>Whether the output is for people, with tables and sizes in readable units.</summary>
    public bool IsForPeople { get; } = console.IsTerminal || isTable;

    public Task WriteLineAsync(string text) => console.Output.WriteLineAsync(text);

    /// <summary>Writes one JSON document.</summary>
    public async Task WriteJsonAsync<T>(T document, JsonTypeInfo<T> type)
    {
        using MemoryStream stream = new();
        await using (Utf8JsonWriter writer = new(stream, console.IsTerminal ? s_indented : s_compact))
            JsonSerializer.Serialize(writer, document, type);
        await console.Output.WriteLineAsync(Encoding.UTF8.GetString(stream.GetBuffer().AsSpan(0, (int)stream.Length)));
    }

    /// <summary>
    /// Writes <paramref name="items"/> as JSON, as a table, or as tab-separated lines without a header. Unknown values are empty cells.
    /// </summary>
    public Task WriteListAsync<T>(IReadOnlyList<T> items, JsonTypeInfo<IReadOnlyList<T>> type, string[] columns, Func<T, string?[]> row) =>
        isJson ? WriteJsonAsync(items, type) : WriteRowsAsync(columns, items.Select(row));

    /// <summary>Writes rows as a table or as tab-separated lines.</summary>
    public async Task WriteRowsAsync(string[] columns, IEnumerable<string?[]> rows)
    {
        if (IsForPeople)
        {
            await console.Output.WriteAsync(Draw(columns, rows));
            return;
        }

        foreach (string?[] row in rows)
            await console.Output.WriteLineAsync(string.Join('\t', row));
    }

    /// <summary>Formats a size: with a unit for people, and in bytes for programs.</summary>
    public string? Size(long? bytes)
    {
        if (bytes is not { } count || !IsForPeople)
            return Cell.Of(bytes);
        string[] units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
        double size = count;
        int unit = 0;
        for (; size >= 1024 && unit < units.Length - 1; unit++)
            size /= 1024;
        return string.Create(CultureInfo.InvariantCulture, $"{size:0.#} {units[unit]}");
    }

    private static string Draw(string[] columns, IEnumerable<string?[]> rows)
    {
        Table table = new Table().Border(TableBorder.Simple);
        foreach (string column in columns)
            table.AddColumn(new TableColumn(new Text(column)).NoWrap());
        foreach (string?[] row in rows)
            table.AddRow(row.Select(static cell => new Text(cell ?? "")));
        using StringWriter writer = new();
        IAnsiConsole screen = AnsiConsole.Create(new AnsiConsoleSettings { Out = new AnsiConsoleOutput(writer), Ansi = AnsiSupport.No });
        screen.Profile.Width = TableWidthMax;
        screen.Write(table);

        // Remove the trailing padding and the surrounding empty lines.
        IEnumerable<string> lines = writer.ToString().Split('\n').Select(static line => line.TrimEnd());
        return string.Join('\n', lines.Where(static line => line.Length > 0)) + "\n";
    }
}
