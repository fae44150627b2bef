using System.Buffers;
using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// The string functions and operators (section 9.4 of PostgreSQL's manual). Positions are one-based and count code points.
/// </summary>
internal static class TextFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        AddConcatenation(catalog);
        AddLengths(catalog);
        AddParts(catalog);
        AddTrimming(catalog);
        AddCharacters(catalog);
        AddChanges(catalog);
        AddQuoting(catalog);
        AddNames(catalog);
    }

    private static void Add(FunctionCatalog catalog, string signature, Func<string, string> function) =>
        catalog.Add(signature, (arguments, _) => SqlValue.From(function(arguments[0].Text)));

    private static void AddCount(FunctionCatalog catalog, string signature, Func<string, int> function) =>
        catalog.Add(signature, (arguments, _) => SqlValue.From((long)function(arguments[0].Text)));

    // ---- concatenation

    private static void AddConcatenation(FunctionCatalog catalog)
    {
        catalog.AddOperator("||(text, text) text",
            static (arguments, _) => SqlValue.From(Texts.Concat(arguments[0].Text, arguments[1].Text)));
        catalog.AddBoundOperator("||(text, anynonarray) text", static types =>
            (arguments, context) => SqlValue.From(arguments[0].Text + CastToText(types[1], arguments[1], context)), Volatility.Stable);
        catalog.AddBoundOperator("||(anynonarray, text) text", static types =>
            (arguments, context) => SqlValue.From(CastToText(types[0], arguments[0], context) + arguments[1].Text), Volatility.Stable);
        catalog.AddBound("concat(variadic any) text", static types =>
            (arguments, context) =>
                SqlValue.From(Texts.Join("", Present(types, arguments, 0, context))), Volatility.Stable, isStrict: false);
        catalog.AddBound("concat_ws(text, variadic any) text", static types => (arguments, context) => arguments[0].IsNull
            ? SqlValue.Null
            : SqlValue.From(Texts.Join(arguments[0].Text, Present(types, arguments, 1, context))), Volatility.Stable, isStrict: false);
        catalog.AddBound("format(text, variadic any) text", static types =>
            (arguments, context) => arguments[0].IsNull ? SqlValue.Null : SqlValue.From(TextTemplate.Fill(types, arguments, context)),
            Volatility.Stable, isStrict: false);
        catalog.Add("format(text) text",
            static (arguments, context) => SqlValue.From(TextTemplate.Fill([SqlTypes.Text], arguments, context)));
    }

    /// <summary>
    /// Converts a value as a cast to text does. The cast writes a boolean as <c>true</c>, but its output function writes <c>t</c>.
    /// </summary>
    private static string CastToText(SqlType type, SqlValue value, EvaluationContext context) =>
        type == SqlTypes.Boolean ? value.Boolean ? "true" : "false" : type.Format.Format(value, context);

    /// <summary>Returns the text of each argument that is not NULL.</summary>
    private static List<string> Present(IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> arguments, int first,
        EvaluationContext context)
    {
        List<string> present = [];
        for (int i = first; i < arguments.Length; i++)
        {
            if (!arguments[i].IsNull)
                present.Add(types[i].Format.Format(arguments[i], context));
        }

        return present;
    }

    // ---- lengths and positions

    private static void AddLengths(FunctionCatalog catalog)
    {
        foreach (string name in new[] { "length", "char_length", "character_length" })
        {
            AddCount(catalog, $"{name}(text) int4", static text => Texts.CountCharacters(text));
            AddCount(catalog, $"{name}(bpchar) int4", static text => Texts.CountCharacters(text.AsSpan().TrimEnd(' ')));
        }

        catalog.Add("octet_length(text) int4", ByteFunctions.OctetLength);
        catalog.Add("octet_length(bpchar) int4", ByteFunctions.OctetLength);
        catalog.Add("bit_length(text) int4", ByteFunctions.BitLength);
        FunctionBody position = static (arguments, _) => SqlValue.From((long)Position(arguments[0].Text, arguments[1].Text));
        catalog.Add("strpos(text, text) int4", position);
        catalog.Add("position(text, text) int4", position);
        FunctionBody startsWith = PartialRead.OfText(static (arguments, size) => PartialRead.Head(arguments[1].Text.Length, size),
            static (text, arguments) => SqlValue.From(text.StartsWith(arguments[1].Text, StringComparison.Ordinal)));
        catalog.Add("starts_with(text, text) bool", startsWith);
        catalog.AddOperator("^@(text, text) bool", startsWith);
    }

    private static int Position(string text, string part)
    {
        int index = Texts.IndexOf(text.AsSpan(), part.AsSpan());
        return index < 0 ? 0 : Texts.CountCharacters(text.AsSpan(0, index)) + 1;
    }

    // ---- substrings

    private static void AddParts(FunctionCatalog catalog)
    {
        foreach (string name in new[] { "substr", "substring" })
        {
            catalog.Add($"{name}(text, int4) text",
                static (arguments, _) => SqlValue.From(Substring(arguments[0].Text, arguments[1].Integer, long.MaxValue)));
            catalog.Add($"{name}(text, int4, int4) text", PartialRead.OfText(
                static (arguments, size) => PartialRead.Head(Math.Max(arguments[1].Integer - 1 + arguments[2].Integer, 0), size),
                static (text, arguments) => SqlValue.From(Substring(text, arguments[1].Integer, arguments[2].Integer))));
        }

        catalog.Add("left(text, int4) text", PartialRead.OfText(static (arguments, size) => PartialRead.Head(arguments[1].Integer, size),
            static (text, arguments) => SqlValue.From(Left(text, arguments[1].Integer))));
        catalog.Add("right(text, int4) text", PartialRead.OfText(static (arguments, size) => PartialRead.Tail(arguments[1].Integer, size),
            static (text, arguments) => SqlValue.From(Right(text, arguments[1].Integer))));
        catalog.Add("split_part(text, text, int4) text", static (arguments, _) =>
            SqlValue.From(SplitPart(arguments[0].Text, arguments[1].Text, arguments[2].Integer)));
        catalog.Add("overlay(text, text, int4) text", static (arguments, _) =>
            SqlValue.From(Overlay(arguments[0].Text, arguments[1].Text, arguments[2].Integer, Texts.CountCharacters(arguments[1].Text))));
        catalog.Add("overlay(text, text, int4, int4) text", static (arguments, _) =>
            SqlValue.From(Overlay(arguments[0].Text, arguments[1].Text, arguments[2].Integer, arguments[3].Integer)));
    }

    private static string Substring(string text, long start, long length)
    {
        (int first, int end) = Texts.Clip(Texts.CountCharacters(text), start, length);
        return text[Texts.IndexOfCharacter(text, first)..Texts.IndexOfCharacter(text, end)];
    }

    /// <summary>Returns the first characters. A negative count returns all but that many of the last characters.</summary>
    private static string Left(string text, long count) =>
        text[..Texts.IndexOfCharacter(text, (int)Math.Clamp(count >= 0 ? count : Texts.CountCharacters(text) + count, 0, text.Length))];

    private static string Right(string text, long count) =>
        text[Texts.IndexOfCharacter(text, (int)Math.Clamp(count >= 0 ? Texts.CountCharacters(text) - count : -count, 0, text.Length))..];

    private static string SplitPart(string text, string separator, long number)
    {
        if (number == 0)
            throw new SqlException(SqlState.InvalidParameterValue, "field position must not be zero");
        IEnumerable<string> parts = separator.Length == 0 ? [text] : Texts.Split(text, separator);
        return parts.ElementAtOrDefault((int)(number > 0 ? number - 1 : parts.Count() + number)) ?? "";
    }

    private static string Overlay(string text, string replacement, long start, long length)
    {
        if (start <= 0)
            throw new SqlException(SqlState.SubstringError, "negative substring length not allowed");
        return Substring(text, 1, start - 1) + replacement + Substring(text, start + length, long.MaxValue);
    }

    // ---- trimming and padding

    private static void AddTrimming(FunctionCatalog catalog)
    {
        (string Name, bool AtStart, bool AtEnd)[] all = [("btrim", true, true), ("ltrim", true, false), ("rtrim", false, true)];
        foreach ((string name, bool atStart, bool atEnd) in all)
        {
            catalog.Add($"{name}(text) text", (arguments, _) => SqlValue.From(Trim(arguments[0].Text, " ", atStart, atEnd)));
            catalog.Add($"{name}(text, text) text",
                (arguments, _) => SqlValue.From(Trim(arguments[0].Text, arguments[1].Text, atStart, atEnd)));
        }

        FunctionBody padLeft = static (arguments, _) => SqlValue.From(Pad(arguments, atStart: true));
        FunctionBody padRight = static (arguments, _) => SqlValue.From(Pad(arguments, atStart: false));
        catalog.Add("lpad(text, int4) text", padLeft);
        catalog.Add("lpad(text, int4, text) text", padLeft);
        catalog.Add("rpad(text, int4) text", padRight);
        catalog.Add("rpad(text, int4, text) text", padRight);
    }

    private static string Trim(string text, string characters, bool atStart, bool atEnd)
    {
        HashSet<Rune> removed = [.. characters.EnumerateRunes()];
        ReadOnlySpan<char> rest = text;
        while (atStart && Rune.DecodeFromUtf16(rest, out Rune first, out int length) == OperationStatus.Done && IsRemoved(first))
            rest = rest[length..];
        while (atEnd && Rune.DecodeLastFromUtf16(rest, out Rune last, out int length) == OperationStatus.Done && IsRemoved(last))
            rest = rest[..^length];
        return rest.Length == text.Length ? text : rest.ToString();

        bool IsRemoved(Rune rune)
        {
            Interrupts.Spend(4);
            return removed.Contains(rune);
        }
    }

    /// <summary>Implements lpad and rpad. Both truncate a text that is too long on the right.</summary>
    private static string Pad(ReadOnlySpan<SqlValue> arguments, bool atStart)
    {
        string text = arguments[0].Text;
        string filler = arguments.Length > 2 ? arguments[2].Text : " ";
        long wanted = Math.Max(arguments[1].Integer, 0);
        Texts.CheckSize(wanted);
        int missing = (int)wanted - Texts.CountCharacters(text);
        if (missing <= 0 || filler.Length == 0)
            return Left(text, wanted);
        int count = Texts.CountCharacters(filler);
        string padding = Left(Texts.Repeat(filler, missing / count) + filler, missing);
        return atStart ? padding + text : text + padding;
    }

    // ---- single characters

    private static void AddCharacters(FunctionCatalog catalog)
    {
        AddCount(catalog, "ascii(text) int4", static text => text.Length == 0 ? 0 : text.EnumerateRunes().First().Value);
        catalog.Add("chr(int4) text", static (arguments, _) => SqlValue.From(arguments[0].Integer switch
        {
            0 => throw new SqlException(SqlState.LimitExceeded, "null character not permitted"),
            < 0 => throw new SqlException(SqlState.InvalidParameterValue, "character number must be positive"),
            long code when code <= 0x10FFFF && Rune.IsValid((int)code) => new Rune((int)code).ToString(),
            long code => throw new SqlException(SqlState.LimitExceeded, $"requested character too large for encoding: {code}"),
        }));
        foreach (string type in new[] { "int4", "int8" })
        {
            bool isShort = type == "int4";
            catalog.Add($"to_hex({type}) text", (arguments, _) => SqlValue.From(isShort
                ? ((uint)arguments[0].Integer).ToString("x", CultureInfo.InvariantCulture)
                : arguments[0].Integer.ToString("x", CultureInfo.InvariantCulture)));
        }
    }

    // ---- changes

    private static void AddChanges(FunctionCatalog catalog)
    {
        Add(catalog, "lower(text) text", Characters.ToLower);
        Add(catalog, "upper(text) text", Characters.ToUpper);
        Add(catalog, "initcap(text) text", Characters.Capitalize);
        Add(catalog, "reverse(text) text", Reverse);
        catalog.Add("repeat(text, int4) text",
            static (arguments, _) => SqlValue.From(Texts.Repeat(arguments[0].Text, Math.Max(arguments[1].Integer, 0))));
        catalog.Add("replace(text, text, text) text", static (arguments, _) => SqlValue.From(arguments[1].Text.Length == 0
            ? arguments[0].Text
            : Texts.Join(arguments[2].Text, Texts.Split(arguments[0].Text, arguments[1].Text))));
        catalog.Add("translate(text, text, text) text", static (arguments, _) =>
            SqlValue.From(Translate(arguments[0].Text, arguments[1].Text, arguments[2].Text)));
        catalog.Add("normalize(text, text?) text", static (arguments, _) => SqlValue.From(Normalize(arguments)));
        catalog.Add("is_normalized(text, text?) bool", static (arguments, _) => SqlValue.From(Normalize(arguments) == arguments[0].Text));
    }

    private static string Normalize(ReadOnlySpan<SqlValue> arguments) =>
        Normalizer.Normalize(arguments[0].Text, FormOf(arguments.Length > 1 ? arguments[1].Text : "nfc"));

    private static NormalizationForm FormOf(string name) => name.ToLowerInvariant() switch
    {
        "nfc" => NormalizationForm.FormC,
        "nfd" => NormalizationForm.FormD,
        "nfkc" => NormalizationForm.FormKC,
        "nfkd" => NormalizationForm.FormKD,
        _ => throw new SqlException(SqlState.InvalidParameterValue, $"invalid normalization form: {name}"),
    };

    private static string Reverse(string text) => string.Create(text.Length, text, static (result, text) =>
    {
        int end = result.Length;
        foreach (Rune rune in text.EnumerateRunes())
        {
            Interrupts.Spend(4);
            rune.EncodeToUtf16(result[(end -= rune.Utf16SequenceLength)..]);
        }
    });

    /// <summary>
    /// Implements translate. A character of <paramref name="from"/> with no counterpart in <paramref name="to"/> is removed.
    /// </summary>
    private static string Translate(string text, string from, string to)
    {
        Dictionary<Rune, int> places = [];
        foreach ((int index, Rune rune) in from.EnumerateRunes().Index())
            places.TryAdd(rune, index);
        Rune[] replacements = [.. to.EnumerateRunes()];
        StringBuilder result = new(text.Length);
        foreach (Rune rune in text.EnumerateRunes())
        {
            Interrupts.Spend(4);
            if (!places.TryGetValue(rune, out int index))
                result.Append(rune);
            else if (index < replacements.Length)
                result.Append(replacements[index]);
        }

        return result.ToString();
    }

    // ---- quotes

    private static void AddQuoting(FunctionCatalog catalog)
    {
        Add(catalog, "quote_ident(text) text", Identifiers.Quote);
        Add(catalog, "quote_literal(text) text", TextTemplate.QuoteLiteral);
        catalog.AddBound("quote_literal(anyelement) text", static types =>
            (arguments, context) =>
                SqlValue.From(TextTemplate.QuoteLiteral(CastToText(types[0], arguments[0], context))), Volatility.Stable);
        catalog.AddNullable("quote_nullable(text) text", static (arguments, _) =>
            SqlValue.From(arguments[0].IsNull ? "NULL" : TextTemplate.QuoteLiteral(arguments[0].Text)));
        catalog.AddBound("quote_nullable(anyelement) text", static types => (arguments, context) => SqlValue.From(arguments[0].IsNull
            ? "NULL" : TextTemplate.QuoteLiteral(CastToText(types[0], arguments[0], context))), Volatility.Stable, isStrict: false);
    }

    // ---- names and escapes

    private static void AddNames(FunctionCatalog catalog)
    {
        catalog.Add("parse_ident(str text, strict bool = true) text[]", static (arguments, _) =>
            SqlValue.From(IdentifierText.Split(arguments[0].Text, arguments.Length < 2 || arguments[1].Boolean)));
        Add(catalog, "unistr(text) text", IdentifierText.ReadEscapes);
        FunctionBody toAscii = static (arguments, _) => arguments.Length == 1
            ? throw new SqlException(SqlState.FeatureNotSupported, "encoding conversion from UTF8 to ASCII not supported")
            : SqlValue.From(AsciiText.From(arguments[0].Text, arguments[1].Text));
        catalog.Add("to_ascii(text, name?) text", toAscii);
        catalog.AddNullable("num_nulls(variadic any) int4", static (arguments, _) => SqlValue.From(CountNulls(arguments)));
        catalog.AddNullable("num_nonnulls(variadic any) int4",
            static (arguments, _) => SqlValue.From(arguments.Length - CountNulls(arguments)));
    }

    private static long CountNulls(ReadOnlySpan<SqlValue> values)
    {
        long count = 0;
        foreach (SqlValue value in values)
            count += value.IsNull ? 1 : 0;
        return count;
    }
}
