namespace ShardForge.Cli.Import;

/// <summary>What a line of a file stands for: an entry, or something that is not understood.</summary>
/// <param name="Line">Where it begins; in a JSON array its place there.</param>
internal readonly record struct ImportRow(int Line)
{
    public byte[] Key { get; init; } = [];

    public byte[] Value { get; init; } = [];

    public DateTimeOffset? ExpiresAt { get; init; }

    /// <summary>What is unclear; null: nothing.</summary>
    public string? Fault { get; init; }

    /// <summary>What is not stored as it stands in the file, or may not be meant; null if nothing is.</summary>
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
