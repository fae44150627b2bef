using ShardForge.Cli.Input;

namespace ShardForge.Cli.Import;

/// <summary>The separator and columns of a CSV file. They are found from the header, so that nothing is guessed from the data.</summary>
/// <param name="Separator">The cell separator.</param>
/// <param name="HeaderLine">The line number of the header, which the data follows, or 0 if there is none.</param>
/// <param name="Key">The zero-based index of the key column.</param>
/// <param name="Value">The zero-based index of the value column.</param>
/// <param name="Columns">The number of columns.</param>
internal sealed record CsvLayout(char Separator, int HeaderLine, int Key, int Value, int Columns)
{
    private const int HeaderRowsMax = 20;
    private const string Separators = ",;\t|";

    /// <summary>A message about the parts of the file that are ignored, or null.</summary>
    public string? Note { get; private init; }

    /// <summary>Whether the header has a space after each separator. The same space is then skipped in the data rows.</summary>
    public bool HasBlanks { get; private init; }

    private string[] Names { get; init; } = [];

    /// <summary>The number of columns up to the last that has a name. A row may leave out those that follow.</summary>
    public int NamedColumns => Array.FindLastIndex(Names, static name => name.Length > 0) + 1;

    /// <summary>Whether a row repeats the header, as happens when two files were concatenated.</summary>
    public bool IsHeader(List<string> cells) => cells.Count == Names.Length && Normalize(cells[Key]) == Names[Key]
        && cells.Select(Normalize).SequenceEqual(Names, StringComparer.Ordinal);

    public CsvReader Open(TextReader text) => new(text, Separator, HasBlanks);

    /// <exception cref="InvalidDataException">The layout is ambiguous. The message names the option to add.</exception>
    public static CsvLayout Find(InputText text, CsvChoices choices)
    {
        string separators = choices.Separator is { } given ? given.ToString() : DeclaredSeparator(text) ?? Separators;
        if (choices.HasNoHeader)
            return FindByCount(text, separators) with { HeaderLine = DeclaredSeparator(text) is null ? 0 : 1 };
        foreach (char separator in separators)
        {
            if (FindByNames(text, separator, choices) is { } found)
                return found.WithTrailingSeparator(text);
        }

        using TextReader reader = text.Read();
        string first = reader.ReadLine() ?? "";
        throw new InvalidDataException(
            $"The file does not begin with JSON, and its first lines name no columns '{choices.Key}' and '{choices.Value}'; line 1 is "
                + $"'{(first.Length > 80 ? first[..80] + "…" : first)}'. "
            + "Give their names by --key and --value, or --no-header where the first line is data already.");
    }

    /// <summary>Some programs end each row, but not the header, with a separator. If only some rows do, they are wrong.</summary>
    private CsvLayout WithTrailingSeparator(InputText text)
    {
        using TextReader reader = text.Read();
        CsvReader rows = Open(reader);
        int count = 0;
        while (rows.Read() is { } cells)
        {
            if (rows.Line <= HeaderLine || cells.TrueForAll(string.IsNullOrWhiteSpace))
                continue;
            if (cells.Count != Columns + 1 || !string.IsNullOrWhiteSpace(cells[^1]))
                return this;
            count++;
        }

        return count < 2 ? this
            : this with { Columns = Columns + 1, Note = $"{Note} The separator at the end of each row is left out.".TrimStart() };
    }

    private static CsvLayout? FindByNames(InputText text, char separator, CsvChoices choices)
    {
        using TextReader reader = text.Read();
        CsvReader rows = new(reader, separator);
        bool hasTitle = false;
        for (int i = 0; i < HeaderRowsMax && rows.Read() is { } cells; i++)
        {
            string[] names = [.. cells.Select(Normalize)];
            int key = Array.IndexOf(names, Normalize(choices.Key)), value = Array.IndexOf(names, Normalize(choices.Value));
            if (key >= 0 && value >= 0 && key != value)
            {
                if (Array.LastIndexOf(names, names[key]) != key || Array.LastIndexOf(names, names[value]) != value)
                    throw new InvalidDataException($"Line {rows.Line} has two columns named '{choices.Key}' or '{choices.Value}'.");
                bool hasBlanks = cells.Skip(1).All(static cell => cell.StartsWith(' '));
                string[] others = [.. cells.Where((cell, at) =>
                    at != key && at != value && !string.IsNullOrWhiteSpace(cell)).Select(static cell => $"'{cell.Trim()}'")];
                string? note = others.Length > 0 ? $"Not imported: the columns {string.Join(", ", others)}." : null;
                if (hasTitle)
                    note = $"The names of the columns are in line {rows.Line}; what is above is left out. {note}".TrimEnd();
                if (hasBlanks)
                    note = $"{note} A blank after a separator is left out, as it is in the names of the columns.".TrimStart();
                return new CsvLayout(separator, rows.Line, key, value, cells.Count) { Note = note, HasBlanks = hasBlanks, Names = names };
            }

            hasTitle |= cells.Exists(static cell =>
                !string.IsNullOrWhiteSpace(cell) && !cell.StartsWith("sep=", StringComparison.OrdinalIgnoreCase));
        }

        return null;
    }

    /// <summary>Finds the layout of a file without a header: the only separator that yields two cells in each of the first rows.</summary>
    private static CsvLayout FindByCount(InputText text, string separators)
    {
        string fitting = "";
        foreach (char separator in separators)
        {
            using TextReader reader = text.Read();
            CsvReader rows = new(reader, separator);
            bool fits = true;
            for (int i = 0; fits && i < HeaderRowsMax && rows.Read() is { } cells; i++)
                fits = cells.Count == 2 || cells.TrueForAll(string.IsNullOrWhiteSpace);
            if (fits)
                fitting += separator;
        }

        return fitting.Length == 1 ? new CsvLayout(fitting[0], HeaderLine: 0, Key: 0, Value: 1, Columns: 2)
            : throw new InvalidDataException(
            "Without names of columns, each line has a key and a value, and it is unclear what stands between them. Give --separator.");
    }

    // Excel understands a first line such as "sep=;" in every locale.
    private static string? DeclaredSeparator(InputText text)
    {
        using TextReader reader = text.Read();
        string line = reader.ReadLine()?.Trim().Trim('"') ?? "";
        return line.Length == 5 && line.StartsWith("sep=", StringComparison.OrdinalIgnoreCase) ? line[4..] : null;
    }

    public static string Normalize(string name) => name.Trim().Trim('\uFEFF', '\u00A0').ToUpperInvariant();
}

/// <summary>The user's options for an import. The key and value are names of CSV columns or JSON fields.</summary>
internal sealed record CsvChoices(string Key, string Value, char? Separator, bool HasNoHeader);
