using ShardForge.Cli.Input;

namespace ShardForge.Cli.Import;

/// <summary>
/// Which column of a CSV file is what. Found by the names of the columns, so that nothing has to be guessed from the data.
/// </summary>
/// <param name="Separator">Between two cells.</param>
/// <param name="HeaderLine">The names stand there; data comes behind it. 0: there are no names.</param>
/// <param name="Key">Column of the keys, from 0.</param>
/// <param name="Value">Column of the values, from 0.</param>
/// <param name="Columns">How many there are.</param>
internal sealed record CsvLayout(char Separator, int HeaderLine, int Key, int Value, int Columns)
{
    private const int HeaderRowsMax = 20;
    private const string Separators = ",;\t|";

    /// <summary>What is left out; null: nothing.</summary>
    public string? Note { get; private init; }

    /// <summary>The names are written with a blank behind each separator, and so the rows are taken to be.</summary>
    public bool HasBlanks { get; private init; }

    private string[] Names { get; init; } = [];

    /// <summary>Whether a row repeats the names of the columns, as it does where two files were joined.</summary>
    public bool IsHeader(List<string> cells) => cells.Count == Names.Length && Normalize(cells[Key]) == Names[Key]
        && cells.Select(Normalize).SequenceEqual(Names, StringComparer.Ordinal);

    public CsvReader Open(TextReader text) => new(text, Separator, HasBlanks);

    /// <exception cref="InvalidDataException">It is unclear; the message says what to add.</exception>
    public static CsvLayout Find(InputText text, CsvChoices choices)
    {
        string separators = choices.Separator is { } given ? given.ToString() : DeclaredSeparator(text) ?? Separators;
        if (choices.HasNoHeader)
            return FindByCount(text, separators) with { HeaderLine = DeclaredSeparator(text) is null ? 0 : 1 };
        foreach (char separator in separators)
        {
            if (FindByNames(text, separator, choices) is { } found)
                return found;
        }

        using TextReader reader = text.Read();
        string first = reader.ReadLine() ?? "";
        throw new InvalidDataException(
            $"The file does not begin with JSON, and its first lines name no columns '{choices.Key}' and '{choices.Value}'; line 1 is "
                + $"'{(first.Length > 80 ? first[..80] + "…" : first)}'. "
            + "Give their names by --key and --value, or --no-header where the first line is data already.");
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

    /// <summary>Without names, the one separator that gives two cells in each of the first rows.</summary>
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

    // Excel's own line, which it understands in every country.
    private static string? DeclaredSeparator(InputText text)
    {
        using TextReader reader = text.Read();
        string line = reader.ReadLine()?.Trim().Trim('"') ?? "";
        return line.Length == 5 && line.StartsWith("sep=", StringComparison.OrdinalIgnoreCase) ? line[4..] : null;
    }

    public static string Normalize(string name) => name.Trim().Trim('\uFEFF', '\u00A0').ToUpperInvariant();
}

/// <summary>What the user said of a file. Key and value name columns of CSV, or fields of JSON.</summary>
internal sealed record CsvChoices(string Key, string Value, char? Separator, bool HasNoHeader);
