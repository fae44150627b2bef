using System.Runtime.CompilerServices;
using System.Text.Json;

namespace ShardForge.Cli.Import;

/// <summary>The entries of a file, whatever form it has: CSV, JSON lines, or one JSON array. It can be read more than once.</summary>
internal sealed class ImportFile(InputText text, CsvLayout? layout, bool isArray, int firstLine)
{
    /// <summary>What had to be assumed, and what is left out; whole sentences.</summary>
    public IEnumerable<string> Notes => new[] { text.Note, layout?.Note }.OfType<string>();

    /// <param name="text">The file.</param>
    /// <param name="isCsv">False: its first character tells.</param>
    /// <param name="choices">What was said of it, should it be CSV.</param>
    /// <param name="firstLine">What is above is left out, but for the names of the columns.</param>
    /// <exception cref="InvalidDataException">It is unclear how it is to be read.</exception>
    public static ImportFile Open(InputText text, bool isCsv, CsvChoices choices, int firstLine)
    {
        int first;
        using (TextReader reader = text.Read())
        {
            do
                first = reader.Read();
            while (first >= 0 && char.IsWhiteSpace((char)first));
        }

        return first switch
        {
            '{' or '[' when !isCsv => new ImportFile(text, layout: null, isArray: first == '[', firstLine),
            < 0 => throw new InvalidDataException("The file is empty. Nothing was imported."),
            _ => new ImportFile(text, CsvLayout.Find(text, choices), isArray: false, firstLine),
        };
    }

    public IAsyncEnumerable<ImportRow> ReadAsync(CancellationToken cancellationToken)
    {
        IAsyncEnumerable<ImportRow> rows = layout is not null ? ReadCsv(layout).ToAsyncEnumerable()
            : isArray ? ReadArrayAsync(cancellationToken)
            : ReadLinesAsync(cancellationToken);
        return rows.Where(row => row.Line >= firstLine);
    }

    private IEnumerable<ImportRow> ReadCsv(CsvLayout columns)
    {
        using TextReader reader = text.Read();
        CsvReader rows = columns.Open(reader);
        while (rows.Read() is { } cells)
        {
            if (rows.Line <= columns.HeaderLine || cells.TrueForAll(string.IsNullOrWhiteSpace))
                continue;
            string? fault = rows.Fault ?? FaultOf(cells, columns);
            yield return fault is null
                ? ImportRow.Of(rows.Line, CsvCell.Read(cells[columns.Key]), CsvCell.Read(cells[columns.Value]))
                : new ImportRow(rows.Line) { Fault = fault };
        }
    }

    private static string? FaultOf(List<string> cells, CsvLayout columns)
    {
        if (cells.Count <= Math.Max(columns.Key, columns.Value))
            return $"there are {cells.Count} cells; the value is missing";
        int extra = cells.FindIndex(Math.Min(columns.Columns, cells.Count), static cell => !string.IsNullOrWhiteSpace(cell));
        if (extra >= 0)
            return $"there are {extra + 1} cells, and {columns.Columns} columns; a cell with '{columns.Separator}' in it has to be quoted";
        return string.IsNullOrWhiteSpace(cells[columns.Key]) ? "the key is missing" : null;
    }

    private async IAsyncEnumerable<ImportRow> ReadLinesAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        using TextReader reader = text.Read();
        for (int number = 1; await reader.ReadLineAsync(cancellationToken) is { } line; number++)
        {
            if (!string.IsNullOrWhiteSpace(line))
                yield return Parse(line, number);
        }
    }

    private static ImportRow Parse(string line, int number)
    {
        try
        {
            using JsonDocument document = JsonDocument.Parse(line);
            return Read(document.RootElement, number);
        }
        catch (JsonException error)
        {
            return new ImportRow(number) { Fault = $"no JSON object in one line: {error.Message}" };
        }
    }

    private async IAsyncEnumerable<ImportRow> ReadArrayAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        Stream utf8 = text.ReadUtf8();
        int number = 0;
        await foreach (JsonElement element in JsonSerializer.DeserializeAsyncEnumerable(utf8, CliJson.Plain.JsonElement, cancellationToken))
            yield return Read(element, ++number);
    }

    private static ImportRow Read(JsonElement element, int number)
    {
        if (element.ValueKind != JsonValueKind.Object)
            return new ImportRow(number) { Fault = "an object with key and value is expected" };
        string? key = null, value = null;
        DateTimeOffset? expiresAt = null;
        foreach (JsonProperty property in element.EnumerateObject())
        {
            if (property.NameEquals("key"))
                key = Text(property.Value);
            else if (property.NameEquals("value"))
                value = Text(property.Value);
            else if (!property.NameEquals("expiresAt"))
                return new ImportRow(number) { Fault = $"'{property.Name}' is neither key nor value nor expiresAt" };
            else if (property.Value.ValueKind == JsonValueKind.String && property.Value.TryGetDateTimeOffset(out DateTimeOffset time))
                expiresAt = time;
            else if (property.Value.ValueKind != JsonValueKind.Null)
                return new ImportRow(number) { Fault = $"expiresAt is no time: {property.Value}" };
        }

        return key is null || value is null
            ? new ImportRow(number) { Fault = $"the {(key is null ? "key" : "value")} is missing" }
            : ImportRow.Of(number, key, value, expiresAt);
    }

    // A number, an object or a list is stored as the JSON that it is.
    private static string? Text(JsonElement value) => value.ValueKind switch
    {
        JsonValueKind.String => value.GetString(),
        JsonValueKind.Null => null,
        JsonValueKind.Object or JsonValueKind.Array => JsonSerializer.Serialize(value, CliJson.Plain.JsonElement),
        _ => value.GetRawText(),
    };
}
