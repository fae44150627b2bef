using System.Runtime.CompilerServices;
using System.Text.Json;
using ShardForge.Cli.Input;

namespace ShardForge.Cli.Import;

/// <summary>The entries of an import file in CSV, JSON lines or a JSON array. It can be read more than once.</summary>
internal sealed class ImportFile(InputText text, CsvLayout? layout, bool isArray, CsvChoices choices, int firstLine)
{
    /// <summary>A message about the parts of the file that are ignored, or null.</summary>
    public string? Note => layout?.Note;

    /// <param name="text">The file.</param>
    /// <param name="isCsv">True to force CSV; false to detect the format from the first character.</param>
    /// <param name="choices">The user's options.</param>
    /// <param name="firstLine">The first line to import. Earlier lines are skipped, except for the header.</param>
    /// <exception cref="InvalidDataException">The format is unclear.</exception>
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
            '{' or '[' when !isCsv => new ImportFile(text, layout: null, isArray: first == '[', choices, firstLine),
            < 0 => throw new InvalidDataException("The file is empty."),
            _ => new ImportFile(text, CsvLayout.Find(text, choices), isArray: false, choices, firstLine),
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
            if (rows.Line <= columns.HeaderLine || (rows.Fault is null && cells.TrueForAll(string.IsNullOrWhiteSpace)))
                continue;
            string? fault = rows.Fault ?? FaultOf(cells, columns);
            bool mayBeCut = rows.IsOpenEnded && cells.Count == Math.Max(columns.Key, columns.Value) + 1;
            yield return fault is not null ? new ImportRow(rows.Line) { Fault = fault } : Read(cells, columns, rows.Line)
                .With(mayBeCut ? "the file ends without a line break, so check that it was not cut off" : null);
        }
    }

    private static ImportRow Read(List<string> cells, CsvLayout columns, int line)
    {
        string key = CsvCell.Read(cells[columns.Key]), value = CsvCell.Read(cells[columns.Value]);
        bool isChanged = key != cells[columns.Key] || value != cells[columns.Value];
        return ImportRow.Of(line, key, value)
            .With(isChanged ? "the apostrophe that keeps a spreadsheet from calculating a cell is left out" : null)
            .With(columns.IsHeader(cells) ? "the names of the columns come again, and are imported as an entry" : null);
    }

    private static string? FaultOf(List<string> cells, CsvLayout columns)
    {
        if (cells.Count <= Math.Max(columns.Key, columns.Value))
            return $"there are {cells.Count} cells; the value is missing";
        if (cells.Count < columns.NamedColumns)
            return $"there are {cells.Count} cells, and {columns.NamedColumns} columns; the row is incomplete";
        if (cells.Count > columns.Columns)
        {
            return $"there are {cells.Count} cells, and {columns.Columns} columns; "
                + $"a cell with '{columns.Separator}' in it has to be quoted";
        }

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

    private ImportRow Parse(string line, int number)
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
        await using Stream utf8 = text.ReadUtf8();
        int number = 0;
        await foreach (JsonElement element in JsonSerializer.DeserializeAsyncEnumerable(utf8, CliJson.Plain.JsonElement, cancellationToken))
            yield return Read(element, ++number);
    }

    private ImportRow Read(JsonElement element, int number)
    {
        if (element.ValueKind != JsonValueKind.Object)
            return new ImportRow(number) { Fault = "an object with key and value is expected" };
        try
        {
            return ReadFields(element, number);
        }
        catch (InvalidOperationException)
        {
            return new ImportRow(number) { Fault = "a string has half of a surrogate pair" };
        }
    }

    private ImportRow ReadFields(JsonElement element, int number)
    {
        Dictionary<string, JsonElement> fields = new(StringComparer.Ordinal);
        foreach (JsonProperty property in element.EnumerateObject())
        {
            if (!fields.TryAdd(property.Name, property.Value))
                return new ImportRow(number) { Fault = $"the field '{property.Name}' comes twice" };
        }

        string? key = Take(fields, choices.Key), value = Take(fields, choices.Value);
        DateTimeOffset? expiresAt = null;
        if (fields.Remove("expiresAt", out JsonElement expiry) && expiry.ValueKind != JsonValueKind.Null)
        {
            if (expiry.ValueKind != JsonValueKind.String || !expiry.TryGetDateTimeOffset(out DateTimeOffset time))
                return new ImportRow(number) { Fault = $"expiresAt is not a valid time: {expiry}" };
            expiresAt = time;
        }

        // Extra fields are fine if the user has named the fields. Otherwise one may be a misspelling, so it is an error.
        if (fields.Count > 0 && choices is { Key: "key", Value: "value" })
        {
            return new ImportRow(number)
            {
                Fault = $"'{fields.Keys.First()}' is neither key nor value nor expiresAt; --key and --value choose other fields",
            };
        }

        if (key is null || value is null)
            return new ImportRow(number) { Fault = $"the {(key is null ? "key" : "value")} is missing" };
        return ImportRow.Of(number, key, value, expiresAt)
            .With(fields.Count > 0 ? $"not imported: the fields '{string.Join("', '", fields.Keys)}'" : null);
    }

    // As with CSV columns, names match regardless of case and surrounding spaces, but an exact match wins.
    private static string? Take(Dictionary<string, JsonElement> fields, string name)
    {
        string? found = fields.ContainsKey(name) ? name
            : fields.Keys.FirstOrDefault(other => CsvLayout.Normalize(other) == CsvLayout.Normalize(name));
        return found is not null && fields.Remove(found, out JsonElement value) ? Text(value) : null;
    }

    // A number, object or array is stored as its JSON text.
    private static string? Text(JsonElement value) => value.ValueKind switch
    {
        JsonValueKind.String => value.GetString(),
        JsonValueKind.Null => null,
        JsonValueKind.Object or JsonValueKind.Array => JsonSerializer.Serialize(value, CliJson.Plain.JsonElement),
        _ => value.GetRawText(),
    };
}
