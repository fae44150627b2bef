using System.Globalization;
using System.Text;
using System.Xml;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Xml;

/// <summary>The SQL/XML functions that have their own syntax (section 9.15 of PostgreSQL's manual).</summary>
internal static class XmlConstructors
{
    /// <summary>Returns the function that a keyword stands for, with another <paramref name="name"/>.</summary>
    public static SqlFunction Of(string keyword, string name)
    {
        return keyword switch
        {
            "xmlelement" => OfAny("xml", static types => (values, context) => Element(types, values, context)),
            "xmlforest" => OfAny("xml", static types => (values, context) => NamedValues(types, values, context, areAttributes: false)),
            "xmlattributes" => OfAny("text", static types => (values, context) => NamedValues(types, values, context, areAttributes: true)),
            "xmlconcat" => Signature.Parse($"{name}(variadic xml) xml", static _ => static (values, _) =>
                Concatenate([.. values.ToArray().Where(static each => !each.IsNull).Select(static each => each.Text)]),
                Volatility.Immutable, isStrict: false),
            "xmlexists" => Strict("(text, xml) bool",
                static (values, _) => SqlValue.From(XPathQuery.Evaluate(values[0].Text, values[1].Text, null).Any())),
            "xmlparse" => Strict("(bool, text) xml", static (values, _) => XmlFormat.Check(values[1].Text, values[0].Boolean)),
            "xmlserialize" => Strict("(bool, xml) text", static (values, _) => !values[0].Boolean || IsDocument(values[1]) ? values[1]
                : throw new SqlException(SqlState.NotAnXmlDocument, "not an XML document")),
            _ => Strict("(xml) bool", static (values, _) => SqlValue.From(IsDocument(values[0]))),
        };

        SqlFunction Strict(string signature, FunctionBody body) => Signature.Parse(name + signature, _ => body, Volatility.Immutable);

        SqlFunction OfAny(string result, Func<IReadOnlyList<SqlType>, FunctionBody> bind) =>
            Signature.Parse($"{name}(variadic any) {result}", bind, Volatility.Stable, isStrict: false);
    }

    /// <summary>Joins values. The result has a declaration only if all have one.</summary>
    public static SqlValue Concatenate(List<string> values)
    {
        List<(bool IsDeclared, string? Standalone, string Body)> parts = values.ConvertAll(XmlFormat.SplitDeclaration);
        string declaration = parts.Exists(static each => each.Standalone is null) ? ""
            : XmlFormat.Declare(parts.Exists(static each => each.Standalone == "no") ? "no" : "yes");
        return values is [] ? SqlValue.Null : SqlValue.From(declaration + Texts.Join("", parts.Select(static each => each.Body)));
    }

    private static bool IsDocument(SqlValue value) => XmlFormat.FindFault(value.Text, isDocument: true) is null;

    private static SqlValue Element(IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> values, EvaluationContext context)
    {
        List<string> content = [];
        for (int i = 2; i < values.Length; i++)
        {
            if (!values[i].IsNull)
                content.Add(Map(types[i], values[i], context, escapes: true));
        }

        string name = EncodeName(values[0].Text, isColumn: false), start = $"<{name}{(values[1].IsNull ? "" : values[1].Text)}";
        return SqlValue.From(content is [] ? $"{start}/>" : Texts.Join("", [start, ">", .. content, $"</{name}>"]));
    }

    private static SqlValue NamedValues(
        IReadOnlyList<SqlType> types, ReadOnlySpan<SqlValue> values, EvaluationContext context, bool areAttributes)
    {
        StringBuilder text = new();
        for (int i = 2; i < values.Length; i += 3)
        {
            if (values[i].IsNull)
                continue;
            string name = EncodeName(values[i - 2].Text, values[i - 1].Boolean), value = Map(types[i], values[i], context, !areAttributes);
            Texts.CheckGrowth(text.Append(areAttributes ? $" {name}=\"{Escape(value, isAttribute: true)}\"" : $"<{name}>{value}</{name}>"));
        }

        return text.Length == 0 ? SqlValue.Null : SqlValue.From(text.ToString());
    }

    /// <summary>Writes a value as XML Schema has it. For dates and booleans, that is how JSON has them too.</summary>
    private static string Map(SqlType type, SqlValue value, EvaluationContext context, bool escapes)
    {
        if (type.Element is { } element)
        {
            return Texts.Join("", value.Array.Elements.Where(static each => !each.IsNull)
                .Select(each => $"<element>{Map(element, each, context, escapes: true)}</element>"));
        }

        if (type == SqlTypes.Boolean || type == SqlTypes.Date || type == SqlTypes.Timestamp || type == SqlTypes.TimestampTz)
        {
            return JsonWriter.ToJson(type, value, context).Trim('"') is not ("infinity" or "-infinity") and var finite ? finite
                : throw new SqlException(SqlState.DateTimeOverflow, $"{type} out of range")
                {
                    Detail = $"XML does not support infinite {(type == SqlTypes.Date ? "date" : "timestamp")} values.",
                };
        }

        if (type == SqlTypes.Bytea)
        {
            return string.Equals(context.Host?.FindSetting("xmlbinary"), "hex", StringComparison.OrdinalIgnoreCase)
                ? Convert.ToHexString(value.Bytes)
                : Texts.Join("\r\n", value.Bytes.Chunk(54).Select(static line => Convert.ToBase64String(line)));
        }

        string text = type.Format.Format(value, context);
        return escapes && type != SqlTypes.Xml ? Escape(text, isAttribute: false) : text;
    }

    private static string Escape(string text, bool isAttribute) => Texts.Join("", text.EnumerateRunes().Select(each => each.Value switch
    {
        '&' => "&amp;",
        '<' => "&lt;",
        '>' => "&gt;",
        '"' when isAttribute => "&quot;",
        '\t' or '\n' or '\r' when isAttribute => string.Create(CultureInfo.InvariantCulture, $"&#{each.Value};"),
        > 127 when isAttribute => string.Create(CultureInfo.InvariantCulture, $"&#x{each.Value:X};"),
        '\r' => "&#x0d;",
        _ => each.ToString(),
    }));

    /// <summary>Writes what XML forbids in a name as in <c>a_x0020_b</c>. The name of a column must not look like a prefix.</summary>
    private static string EncodeName(string name, bool isColumn)
    {
        Rune[] runes = [.. name.EnumerateRunes()];
        return string.Concat(runes.Select((each, i) => IsPlain(each.Value, i) ? each.ToString()
            : string.Create(CultureInfo.InvariantCulture, $"_x{each.Value:X4}_")));

        bool IsPlain(int code, int at) => code switch
        {
            ':' => at > 0 && !isColumn,
            '_' => at + 1 == runes.Length || runes[at + 1].Value != 'x',
            > char.MaxValue => false,
            _ when at > 0 => XmlConvert.IsNCNameChar((char)code),
            _ => XmlConvert.IsStartNCNameChar((char)code) && !(isColumn && name.StartsWith("xml", StringComparison.OrdinalIgnoreCase)),
        };
    }
}
