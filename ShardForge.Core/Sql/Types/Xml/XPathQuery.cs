using System.Text;
using System.Xml;
using System.Xml.XPath;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types.Xml;

/// <summary>Evaluates an XPath 1.0 expression on a document, and writes the results as XML.</summary>
internal static class XPathQuery
{
    /// <summary>Returns the nodes that a path selects, or its one number, string or boolean.</summary>
    /// <remarks><paramref name="namespaces"/> is a two-dimensional array of prefixes with their URIs, or null.</remarks>
    public static IEnumerable<string> Evaluate(string path, string document, SqlArray? namespaces)
    {
        StackGuard.Check();
        if (path.Length == 0)
            throw new SqlException(SqlState.DataException, "empty XPath expression");
        XPathDepth.Check(path);
        XPathNavigator root = new CancellableNavigator(XmlFormat.Load(document));
        try
        {
            object result = root.Evaluate(path, ResolverOf(namespaces));
            return result switch
            {
                XPathNodeIterator nodes => WriteAll(nodes),
                double number => [FloatFormat.ToText(number)],
                bool flag => [flag ? "true" : "false"],
                _ => [Escape((string)result, "&#x0d;")],
            };
        }
        catch (Exception error) when (error is XPathException or ArgumentException)
        {
            throw new SqlException(SqlState.InvalidXPath, "invalid XPath expression") { Detail = error.Message };
        }
    }

    private static XmlNamespaceManager ResolverOf(SqlArray? namespaces)
    {
        if (namespaces is { Lengths: not ([] or [_, 2]) })
            throw new SqlException(SqlState.DataException, "invalid array for XML namespace mapping");
        XmlNamespaceManager resolver = new(new NameTable());
        foreach (SqlValue[] pair in (namespaces?.Elements ?? []).Chunk(2))
        {
            if (pair[0].IsNull || pair[1].IsNull)
                throw new SqlException(SqlState.NullNotAllowed, "neither namespace name nor URI may be null");
            resolver.AddNamespace(pair[0].Text, pair[1].Text);
        }

        return resolver;
    }

    private static List<string> WriteAll(XPathNodeIterator nodes)
    {
        List<string> all = [];
        for (long length = 0; nodes.MoveNext(); SizeLimits.CheckArray(length += 1 + (all[^1].Length / 8)))
        {
            XPathNavigator node = nodes.Current!;
            all.Add(node.NodeType is XPathNodeType.Root or XPathNodeType.Element or XPathNodeType.Comment
                or XPathNodeType.ProcessingInstruction ? Write(node) : Escape(node.Value, "&#x0d;"));
        }

        return all;
    }

    private static string Write(XPathNavigator node)
    {
        // An element that is taken out of its document declares the namespaces that it inherits and uses.
        StringBuilder text = new();
        List<(string Prefix, string Uri)> used = [];
        Append(text, node, used);
        if (node.NodeType != XPathNodeType.Element)
            return text.ToString();
        StringBuilder own = AppendDeclarations(new StringBuilder(), node), inherited = new();
        IDictionary<string, string> local = node.GetNamespacesInScope(XmlNamespaceScope.Local);
        foreach ((string prefix, string uri) in used.Distinct())
        {
            if (uri.Length > 0 && prefix != "xml" && !local.ContainsKey(prefix) && node.LookupNamespace(prefix) == uri)
                AppendDeclaration(inherited, prefix, uri);
        }

        return text.Insert(1 + node.Name.Length + own.Length, inherited.ToString()).ToString();
    }

    private static void Append(StringBuilder text, XPathNavigator node, List<(string, string)> used)
    {
        StackGuard.Check();
        Texts.CheckGrowth(text);
        if (node.NodeType is not (XPathNodeType.Root or XPathNodeType.Element))
        {
            text.Append(node.NodeType switch
            {
                XPathNodeType.Comment => $"<!--{node.Value}-->",
                XPathNodeType.ProcessingInstruction => $"<?{node.Name}{(node.Value.Length > 0 ? " " : "")}{node.Value}?>",
                _ => Escape(node.Value, "&#13;"),
            });
            return;
        }

        bool isElement = node.NodeType == XPathNodeType.Element;
        if (isElement)
        {
            used.Add((node.Prefix, node.NamespaceURI));
            AppendDeclarations(text.Append('<').Append(node.Name), node);
            XPathNavigator attribute = node.Clone();
            for (bool has = attribute.MoveToFirstAttribute(); has; has = attribute.MoveToNextAttribute())
            {
                used.Add((attribute.Prefix, attribute.NamespaceURI));
                AppendAttribute(text, attribute.Name, attribute.Value);
            }

            text.Append(node.HasChildren ? ">" : "/>");
        }

        XPathNavigator child = node.Clone();
        for (bool has = child.MoveToFirstChild(); has; has = child.MoveToNext())
        {
            Append(text, child, used);
            text.Append(isElement ? "" : "\n");
        }

        text.Append(isElement && node.HasChildren ? $"</{node.Name}>" : "");
    }

    private static StringBuilder AppendDeclarations(StringBuilder text, XPathNavigator element)
    {
        foreach ((string prefix, string uri) in element.GetNamespacesInScope(XmlNamespaceScope.Local).Reverse())
            AppendDeclaration(text, prefix, uri);
        return text;
    }

    private static void AppendDeclaration(StringBuilder text, string prefix, string uri) =>
        AppendAttribute(text, prefix.Length == 0 ? "xmlns" : $"xmlns:{prefix}", uri);

    private static void AppendAttribute(StringBuilder text, string name, string value) => text.Append(' ').Append(name).Append("=\"")
        .Append(new StringBuilder(Escape(value, "&#13;")).Replace("\"", "&quot;").Replace("\n", "&#10;").Replace("\t", "&#9;")).Append('"');

    private static string Escape(string value, string carriageReturn) =>
        new StringBuilder(value).Replace("&", "&amp;").Replace("<", "&lt;").Replace(">", "&gt;").Replace("\r", carriageReturn).ToString();
}
