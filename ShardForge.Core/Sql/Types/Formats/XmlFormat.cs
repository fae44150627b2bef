using System.Xml;
using System.Xml.XPath;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Formats;

/// <summary>The formats of xml, which is checked to be well formed and then kept as written.</summary>
internal sealed class XmlFormat : TextFormat
{
    public override bool HasOrder => false;

    public static bool WantsDocument(EvaluationContext context) =>
        string.Equals(context.Host?.FindSetting("xmloption"), "document", StringComparison.OrdinalIgnoreCase);

    public override SqlValue Parse(string text, EvaluationContext context) => Check(text, WantsDocument(context));

    public override SqlValue Read(ReadOnlySpan<byte> bytes) => Check(ReadText(bytes), isDocument: false);

    /// <summary>Leaves out a declaration that says no more than the defaults, since the text is sent in the client's encoding.</summary>
    public override string Format(SqlValue value, EvaluationContext context) => SplitDeclaration(value.Text) switch
    {
        (_, { } standalone, var body) => Declare(standalone) + body,
        (true, _, ['\n', .. var body]) => body,
        (_, _, var body) => body,
    };

    public static string Declare(string standalone) => $"<?xml version=\"1.0\" standalone=\"{standalone}\"?>";

    public static (bool IsDeclared, string? Standalone, string Body) SplitDeclaration(string text)
    {
        if (text is not ['<', '?', 'x', 'm', 'l', ' ' or '\t' or '\r' or '\n', ..])
            return (false, null, text);
        int end = text.IndexOf("?>", StringComparison.Ordinal);
        return (true, text[..end].Split('"', '\'') is [_, _, .., var name, var flag, _]
            && name.Contains("standalone", StringComparison.Ordinal) ? flag : null, text[(end + 2)..]);
    }

    /// <summary>Returns why a text is not well formed, or null if it is. Nothing outside the text is read.</summary>
    /// <exception cref="SqlException">0A000: the text is XML 1.1, or uses entities that it declares, which are not expanded.</exception>
    public static string? FindFault(string text, bool isDocument)
    {
        if (text.StartsWith("<?xml", StringComparison.Ordinal) && text.Split(['"', '\''], 3) is [_, "1.1", _])
            throw SqlException.NotSupported("XML 1.1");
        bool hasType = text.Contains("<!DOCTYPE", StringComparison.Ordinal);
        string? fault = FindFault(text, isDocument ? ConformanceLevel.Document : ConformanceLevel.Fragment);

        // Content with a document type has to be a whole document.
        if (fault is not null && hasType && !isDocument)
            fault = FindFault(text, ConformanceLevel.Document);
        return fault is not null && hasType && text.Contains("<!ENTITY", StringComparison.Ordinal)
            ? throw SqlException.NotSupported("XML that uses entities of its own") : fault;
    }

    private static string? FindFault(string text, ConformanceLevel level)
    {
        try
        {
            using StringReader source = new(text);
            using XmlReader reader = Open(source, level);
            while (reader.Read())
                Interrupts.Check();
            return null;
        }
        catch (XmlException error)
        {
            return error.Message;
        }
    }

    /// <exception cref="SqlException">2200M: the value is content, and not a document.</exception>
    public static XPathNavigator Load(string text)
    {
        using StringReader source = new(Check(text, isDocument: true).Text);
        using XmlReader reader = Open(source, ConformanceLevel.Document);
        return new XPathDocument(reader, XmlSpace.Preserve).CreateNavigator();
    }

    private static XmlReader Open(StringReader source, ConformanceLevel level)
    {
        XmlReaderSettings settings = new() { ConformanceLevel = level, DtdProcessing = DtdProcessing.Ignore, XmlResolver = null };
        NameTable names = new();
        return XmlReader.Create(source, settings, new XmlParserContext(names, new AnyPrefix(names), xmlLang: null, XmlSpace.None));
    }

    public static SqlValue Check(string text, bool isDocument) => FindFault(text, isDocument) is not { } fault ? SqlValue.From(text)
        : throw new SqlException(isDocument ? SqlState.InvalidXmlDocument : SqlState.InvalidXmlContent,
            $"invalid XML {(isDocument ? "document" : "content")}")
        {
            Detail = fault,
        };

    /// <summary>PostgreSQL accepts a prefix that is not declared.</summary>
    private sealed class AnyPrefix(XmlNameTable names) : XmlNamespaceManager(names)
    {
        public override string? LookupNamespace(string prefix) => base.LookupNamespace(prefix) ?? NameTable!.Add(prefix);
    }
}
