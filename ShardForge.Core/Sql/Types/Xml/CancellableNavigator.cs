using System.Xml;
using System.Xml.XPath;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Xml;

/// <summary>Lets a statement be cancelled inside .NET's evaluation of XPath, whose nested predicates can take exponential time.</summary>
internal sealed class CancellableNavigator(XPathNavigator inner) : XPathNavigator
{
    public override XmlNameTable NameTable => inner.NameTable;

    public override XPathNodeType NodeType => inner.NodeType;

    public override string LocalName => inner.LocalName;

    public override string Name => inner.Name;

    public override string NamespaceURI => inner.NamespaceURI;

    public override string Prefix => inner.Prefix;

    public override string BaseURI => inner.BaseURI;

    public override bool IsEmptyElement => inner.IsEmptyElement;

    public override string Value => Checked.Value;

    private XPathNavigator Checked
    {
        get
        {
            Interrupts.Check();
            return inner;
        }
    }

    public override XPathNavigator Clone() => new CancellableNavigator(Checked.Clone());

    public override bool MoveToFirstAttribute() => Checked.MoveToFirstAttribute();

    public override bool MoveToNextAttribute() => Checked.MoveToNextAttribute();

    public override bool MoveToFirstNamespace(XPathNamespaceScope namespaceScope) => Checked.MoveToFirstNamespace(namespaceScope);

    public override bool MoveToNextNamespace(XPathNamespaceScope namespaceScope) => Checked.MoveToNextNamespace(namespaceScope);

    public override bool MoveToNext() => Checked.MoveToNext();

    public override bool MoveToPrevious() => Checked.MoveToPrevious();

    public override bool MoveToFirstChild() => Checked.MoveToFirstChild();

    public override bool MoveToParent() => Checked.MoveToParent();

    public override bool MoveToId(string id) => Checked.MoveToId(id);

    public override bool MoveTo(XPathNavigator other) => other is CancellableNavigator same && inner.MoveTo(same.Checked);

    public override bool IsSamePosition(XPathNavigator other) => other is CancellableNavigator same && inner.IsSamePosition(same.Checked);

    public override XmlNodeOrder ComparePosition(XPathNavigator? nav) =>
        nav is CancellableNavigator same ? inner.ComparePosition(same.Checked) : XmlNodeOrder.Unknown;
}
