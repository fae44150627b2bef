using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.Xml;

namespace ShardForge.Sql.Types.Functions;

/// <summary>The casts from xml, which keep its declaration, and the XML functions that have no syntax of their own.</summary>
internal static class XmlFunctions
{
    public static IEnumerable<SqlCast> Casts() => new[] { SqlTypes.Text, SqlTypes.VarChar, SqlTypes.Char }
        .Select(static target => new SqlCast(SqlTypes.Xml, target, CastContext.Assignment, Body: null));

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("xpath(text, xml, text[]?) xml[]",
            static (arguments, _) => Cell.Array(SqlTypes.Xml, Evaluate(arguments).Select(Cell.Text)));
        catalog.AddAggregate("xmlagg(xml) xml", static _ => static () => new Fold<List<string>>([], static (all, arguments, _) =>
        {
            all.Add(arguments[0].Text);
            return all;
        }, static (all, _) => all is [var only] ? SqlValue.From(only) : XmlConstructors.Concatenate(all)));
        catalog.Add("xmlcomment(text) xml", static (arguments, _) => $"{arguments[0].Text}-".Contains("--", StringComparison.Ordinal)
            ? throw new SqlException(SqlState.InvalidXmlComment, "invalid XML comment") : SqlValue.From($"<!--{arguments[0].Text}-->"));
        catalog.Add("xpath_exists(text, xml, text[]?) bool", static (arguments, _) => SqlValue.From(Evaluate(arguments).Any()));
        catalog.Add("xml_is_well_formed(text) bool",
            static (arguments, context) => IsWellFormed(arguments[0], XmlFormat.WantsDocument(context)), Volatility.Stable);
        catalog.Add("xml_is_well_formed_content(text) bool", static (arguments, _) => IsWellFormed(arguments[0], isDocument: false));
        catalog.Add("xml_is_well_formed_document(text) bool", static (arguments, _) => IsWellFormed(arguments[0], isDocument: true));
    }

    private static IEnumerable<string> Evaluate(ReadOnlySpan<SqlValue> arguments) =>
        XPathQuery.Evaluate(arguments[0].Text, arguments[1].Text, arguments is [_, _, var namespaces] ? namespaces.Array : null);

    private static SqlValue IsWellFormed(SqlValue text, bool isDocument) =>
        SqlValue.From(XmlFormat.FindFault(text.Text, isDocument) is null);
}
