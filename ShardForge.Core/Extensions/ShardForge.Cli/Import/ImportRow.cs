namespace ShardForge.Cli.Import;

/// <summary>One row of an import file: an entry, or an error.</summary>
/// <param name="Line">The line on which the row begins, or its position in a JSON array.</param>
internal readonly record struct ImportRow(int Line)
{
    public byte[] Key { get; init; } = [];

    public byte[] Value { get; init; } = [];

    public DateTimeOffset? ExpiresAt { get; init; }

    /// <summary>The reason why the row is invalid, or null.</summary>
    public string? Fault { get; init; }

    /// <summary>A warning that the row is stored differently from how it is written or may be unintended, or null.</summary>
    public string? Note { get; init; }

    public ScanEntry ToEntry() => new(Key, Value) { ExpiresAt = ExpiresAt };

    public ImportRow With(string? note) => note is null ? this : this with { Note = Note is null ? note : $"{Note}; {note}" };

    public static ImportRow Of(int line, string key, string value, DateTimeOffset? expiresAt = null)
    {
        try
        {
            return new ImportRow(line)
            {
                Key = KeyText.Parse(key),
                Value = KeyText.Parse(value),
                ExpiresAt = expiresAt,
                Note = KeyText.IsHex(key) || KeyText.IsHex(value) ? "\\x and hexadecimal digits are read as bytes" : null,
            };
        }
        catch (UsageException error)
        {
            return new ImportRow(line) { Fault = error.Message };
        }
    }
}
