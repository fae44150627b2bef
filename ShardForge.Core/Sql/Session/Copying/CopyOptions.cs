using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

internal enum CopyFormat
{
    Text,
    Csv,
    Binary,
}

internal enum CopyHeader
{
    None,
    Present,

    /// <summary>The first line must have the names of the columns.</summary>
    Match,
}

internal enum CopyVerbosity
{
    Silent,
    Default,
    Verbose,
}

/// <summary>The validated options of one COPY statement, with the defaults of its format.</summary>
internal sealed class CopyOptions
{
    private readonly Dictionary<string, OptionItem> _given = new(StringComparer.Ordinal);

    public CopyOptions(Copy copy, ClientEncoding? ofClient)
    {
        foreach (OptionItem option in copy.Options)
        {
            if (option.Name is not ("format" or "freeze" or "delimiter" or "null" or "default" or "header" or "quote" or "escape"
                or "force_quote" or "force_not_null" or "force_null" or "encoding" or "on_error" or "log_verbosity" or "reject_limit"))
                throw new SqlException(SqlState.SyntaxError, $"option \"{option.Name}\" not recognized", option.Position);
            if (!_given.TryAdd(option.Name, option))
                throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options", option.Position);
        }

        Format = GetText("format") switch
        {
            null or "text" => CopyFormat.Text,
            "csv" => CopyFormat.Csv,
            "binary" => CopyFormat.Binary,
            string other => throw Invalid($"COPY format \"{other}\" not recognized").At(_given["format"].Position),
        };

        // FREEZE is validated and ignored, because rows never need freezing here.
        GetFlag("freeze", "a Boolean value");
        Header = string.Equals(_given.GetValueOrDefault("header")?.Value, "match", StringComparison.OrdinalIgnoreCase) ? CopyHeader.Match
            : GetFlag("header", "a Boolean value or \"match\"") ? CopyHeader.Present : CopyHeader.None;
        EncodingName = GetText("encoding") ?? ofClient?.Name ?? "UTF8";
        if (!ServerEncoding.IsKnown(EncodingName))
            throw Invalid("argument to option \"encoding\" must be a valid encoding name").At(_given["encoding"].Position);
        IsUtf8 = ServerEncoding.Find(EncodingName, "source") is UTF8Encoding;
        CheckApplicable(copy.IsFrom);
        Delimiter = GetByte("delimiter") ?? (byte)(IsCsv ? ',' : '\t');
        Quote = GetByte("quote") ?? (byte)'"';
        Escape = GetByte("escape") ?? Quote;
        Null = Encoding.UTF8.GetBytes(GetText("null") ?? (IsCsv ? "" : @"\N"));
        Default = GetText("default") is { } marker ? Encoding.UTF8.GetBytes(marker) : null;
        CheckUnambiguous();
        SkipsErrors = GetText("on_error")?.ToLowerInvariant() switch
        {
            not null when !copy.IsFrom => throw Invalid("COPY ON_ERROR cannot be used with COPY TO").At(_given["on_error"].Position),
            null or "stop" => false,
            "ignore" => IsBinary ? throw new SqlException(SqlState.SyntaxError, "only ON_ERROR STOP is allowed in BINARY mode") : true,
            _ => throw Unrecognized("on_error"),
        };
        Verbosity = GetText("log_verbosity")?.ToLowerInvariant() switch
        {
            "silent" => CopyVerbosity.Silent,
            null or "default" => CopyVerbosity.Default,
            "verbose" => CopyVerbosity.Verbose,
            _ => throw Unrecognized("log_verbosity"),
        };
        RejectLimit = GetText("reject_limit") is { } limit ? SqlTypes.Int8.Format.Parse(limit, EvaluationContext.Default).Integer : null;
        if (RejectLimit <= 0)
            throw Invalid($"REJECT_LIMIT ({RejectLimit}) must be greater than zero");
        if (RejectLimit is not null && !SkipsErrors)
            throw Invalid("COPY REJECT_LIMIT requires ON_ERROR to be set to IGNORE");
    }

    /// <summary>Whether a row is skipped if a value does not fit the type of its column (<c>on_error ignore</c>).</summary>
    public bool SkipsErrors { get; }

    /// <summary>How many rows may be skipped, or null for any number.</summary>
    public long? RejectLimit { get; }

    public CopyVerbosity Verbosity { get; }

    public CopyFormat Format { get; }

    public bool IsCsv => Format == CopyFormat.Csv;

    public bool IsBinary => Format == CopyFormat.Binary;

    public CopyHeader Header { get; }

    public byte Delimiter { get; }

    public byte Quote { get; }

    public byte Escape { get; }

    public byte[] Null { get; }

    /// <summary>The marker text that stands for a column's default value, or null if there is none.</summary>
    public byte[]? Default { get; }

    public string EncodingName { get; }

    public bool IsUtf8 { get; }

    /// <summary>Returns, for each copied column, whether an option such as <c>force_quote</c> lists it.</summary>
    public bool[] GetColumns(string name, IReadOnlyList<string> copied, Action<string> requireExisting)
    {
        if (!_given.TryGetValue(name, out OptionItem? option))
            return new bool[copied.Count];
        bool isAll = option.Value == "*";
        if (!isAll && option.Values.Count == 0)
            throw Invalid($"argument to option \"{name}\" must be a list of column names").At(option.Position);
        if (option.Values.Except(copied).FirstOrDefault() is not { } missing)
            return [.. copied.Select(column => isAll || option.Values.Contains(column))];
        requireExisting(missing);
        throw new SqlException(
            SqlState.InvalidColumnReference, $"{name.ToUpperInvariant()} column \"{missing}\" not referenced by COPY");
    }

    private void CheckApplicable(bool isFrom)
    {
        if (Header == CopyHeader.Match && !isFrom)
            throw Unsupported("cannot use \"match\" with HEADER in COPY TO");
        if (IsBinary && Header != CopyHeader.None)
            throw Unsupported("cannot specify HEADER in BINARY mode");
        foreach (string name in _given.Keys)
        {
            string words = name.Replace('_', ' ');
            if (IsBinary && name is "delimiter" or "null" or "default")
                throw new SqlException(SqlState.SyntaxError, $"cannot specify {name.ToUpperInvariant()} in BINARY mode");
            if (!IsCsv && name is "quote" or "escape" or "force_quote" or "force_not_null" or "force_null")
                throw Unsupported($"COPY {words} available only in CSV mode");
            if (isFrom ? name is "force_quote" : name is "force_not_null" or "force_null" or "default")
                throw Unsupported($"COPY {(name == "default" ? "DEFAULT" : words)} only available using COPY {(isFrom ? "TO" : "FROM")}");
        }
    }

    private void CheckUnambiguous()
    {
        char delimiter = (char)Delimiter;
        if (delimiter is '\r' or '\n')
            throw Invalid("COPY delimiter cannot be newline or carriage return");
        if (!IsCsv && delimiter is '\\' or '.' or (>= 'a' and <= 'z') or (>= '0' and <= '9'))
            throw Invalid($"COPY delimiter cannot be \"{delimiter}\"");
        if (IsCsv && Delimiter == Quote)
            throw Invalid("COPY delimiter and quote must be different");
        CheckMarker(Null, "NULL");
        CheckMarker(Default, "DEFAULT");
        if (Default is not null && Default.AsSpan().SequenceEqual(Null))
            throw Unsupported("NULL specification and DEFAULT specification cannot be the same");
    }

    private void CheckMarker(ReadOnlySpan<byte> marker, string name)
    {
        if (marker.ContainsAny("\r\n"u8))
            throw Invalid($"COPY {name.ToLowerInvariant()} representation cannot use newline or carriage return");
        if (marker.Contains(Delimiter))
            throw Unsupported($"COPY delimiter must not appear in the {name} specification");
        if (IsCsv && marker.Contains(Quote))
            throw Unsupported($"CSV quote character must not appear in the {name} specification");
    }

    private string? GetText(string name) => _given.TryGetValue(name, out OptionItem? option)
        ? option.Value ?? throw new SqlException(SqlState.SyntaxError, $"{name} requires a parameter")
        : null;

    private byte? GetByte(string name) => GetText(name) switch
    {
        null => null,
        [char only] when char.IsAscii(only) => (byte)only,
        _ => throw Unsupported($"COPY {name} must be a single one-byte character"),
    };

    private bool GetFlag(string name, string expected) =>
        _given.TryGetValue(name, out OptionItem? option) && option.Value?.ToLowerInvariant() switch
        {
            null or "true" or "on" or "1" => true,
            "false" or "off" or "0" => false,
            _ => throw new SqlException(SqlState.SyntaxError, $"{name} requires {expected}"),
        };

    private SqlException Unrecognized(string name) =>
        Invalid($"COPY {name.ToUpperInvariant()} \"{_given[name].Value}\" not recognized").At(_given[name].Position);

    private static SqlException Invalid(string message) => new(SqlState.InvalidParameterValue, message);

    private static SqlException Unsupported(string message) => new(SqlState.FeatureNotSupported, message);
}
