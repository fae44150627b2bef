using System.Collections.Immutable;
using System.IO.Hashing;
using System.Runtime.InteropServices;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Catalog;

/// <summary>A property of catalog objects that is rare, or that makes DDL do extra work.</summary>
internal enum CatalogMark
{
    MaterializedView,

    /// <summary>A table with an index expression or predicate.</summary>
    ComputedIndex,

    /// <summary>A table with an index that has operator classes of GIN or a similar method.</summary>
    InvertedIndex,

    /// <summary>A table whose index expressions have a qualified name, as user-defined types and functions do.</summary>
    QualifiedIndex,

    /// <summary>A routine with the name of a built-in function. Stored expressions call it without a schema.</summary>
    BuiltInName,

    /// <summary>A table with extended statistics.</summary>
    Statistics,
}

/// <summary>The secondary indexes of a catalog version, from names and referenced objects to the ids of objects. Immutable.</summary>
/// <remarks>
/// All of them are one persistent set of (key, id), so a new version shares everything that did not change. Every lookup returns
/// candidates in the order of their ids, and the caller checks them, because names are only hashed.
/// </remarks>
internal sealed class CatalogLinks
{
    private readonly ImmutableSortedSet<(long Key, long Id)> _links;

    private CatalogLinks(ImmutableSortedSet<(long, long)> links) => _links = links;

    private enum Kind
    {
        QualifiedName,
        Name,
        Schema,
        Word,
        Part,
        Parent,
        Use,
        Mark,
    }

    public static CatalogLinks Empty { get; } = new([]);

    /// <summary>Finds the relations with a name. An index is represented by its table.</summary>
    public IEnumerable<long> Named(string schema, string name) => Find(KeyOf(schema, name));

    /// <summary>Finds the objects in any schema that have a name, or that have an index or constraint with that name.</summary>
    public IEnumerable<long> Named(string name) => Find(KeyOf(Kind.Name, name));

    public IEnumerable<long> In(string schema) => Find(KeyOf(Kind.Schema, schema));

    /// <summary>Finds the table or domain that has an index or constraint.</summary>
    public IEnumerable<long> WithPart(uint oid) => Find(KeyOf(Kind.Part, Oids.IdOf(oid)));

    /// <summary>Finds the tables with a foreign key to a table.</summary>
    public IEnumerable<long> ChildrenOf(long table) => Find(KeyOf(Kind.Parent, table));

    /// <summary>
    /// Finds the objects that refer to another by id: the views on a relation, the sequences of a table, the tables that draw from a
    /// sequence, and whatever has a column, field or parameter of a type.
    /// </summary>
    public IEnumerable<long> UsersOf(long id) => Find(KeyOf(Kind.Use, id));

    /// <summary>Finds the objects whose stored SQL may contain a name, or that of its array type, also inside a string.</summary>
    /// <returns>Null if the name is not a single word, so that any text may contain it in some quoted form.</returns>
    public IEnumerable<long>? Mentioning(string name) => WordsOf(name).ToArray() is [var word] && word.Length == name.Length
        ? Find(KeyOf(Kind.Word, word)).Union(Find(KeyOf(Kind.Word, $"_{word}"))) : null;

    public IEnumerable<long> With(CatalogMark mark) => Find(KeyOf(Kind.Mark, (long)mark));

    /// <summary>Returns the links after changes, each given as an object's id and its definitions before and after.</summary>
    public CatalogLinks With(IEnumerable<(long Id, object?[] Before, object?[] After)> changes)
    {
        ImmutableSortedSet<(long, long)>.Builder links = _links.ToBuilder();
        foreach ((long id, object?[] before, object?[] after) in changes)
        {
            HashSet<long> added = [.. after.SelectMany(KeysOf)];
            foreach (long key in before.SelectMany(KeysOf).Distinct())
            {
                if (!added.Remove(key))
                    links.Remove((key, id));
            }

            foreach (long key in added)
                links.Add((key, id));
        }

        return new CatalogLinks(links.ToImmutable());
    }

    private IEnumerable<long> Find(long key)
    {
        for (int at = ~_links.IndexOf((key, long.MinValue)); at < _links.Count && _links[at] is var link && link.Key == key; at++)
            yield return link.Id;
    }

    private static long KeyOf(Kind kind, long value) => (value << 3) | (long)kind;

    private static long KeyOf(Kind kind, string text) => KeyOf(kind, HashOf(text, seed: 0));

    private static long KeyOf(string schema, string name) => KeyOf(Kind.QualifiedName, HashOf(name, HashOf(schema, seed: 0)));

    private static long HashOf(string text, long seed) => (long)XxHash3.HashToUInt64(MemoryMarshal.AsBytes(text.AsSpan()), seed);

    private static IEnumerable<long> KeysOf(object? definition) => definition switch
    {
        Table table => KeysOf(table),
        View view =>
        [
            .. NameKeys(view.Schema, view.Name), .. WordKeys(view.Text), .. view.Sources.Select(UseOf),
            .. view.Reads.Select(static read => UseOf(read.Relation)), .. TypeKeys(view.Columns.Select(static column => column.TypeOid)),
            .. MarkIf(view.IsMaterialized, CatalogMark.MaterializedView),
            .. view.Columns.Select(static column => column.Default).OfType<string>().SelectMany(text => WordKeys(text)),
        ],
        Sequence sequence => [.. NameKeys(sequence.Schema, sequence.Name), UseOf(sequence.OwnerTable)],
        UserType type =>
        [
            .. NameKeys(type.Schema, type.Name), .. WordKeys(type.Default), .. TypeKeys(type.Parts.Select(static part => part.Type)),
            .. type.Checks.SelectMany(static check => PartKeys(check.Id, check.Name).Concat(WordKeys(check.Condition))),
        ],
        Routine routine =>
        [
            KeyOf(Kind.Schema, routine.Schema), .. WordKeys(routine.Body),
            .. routine.Parameters.SelectMany(static each => WordKeys(each.Default)),
            .. TypeKeys(routine.Parameters.Select(static each => each.Type).Append(routine.Result)),
            .. TypeKeys(routine.Parts.Select(static part => part.Oid)),
            .. MarkIf(FunctionCatalog.BuiltIn.GetFunctions(routine.Name).Count > 0, CatalogMark.BuiltInName),
        ],
        TextSearchObject item => [KeyOf(Kind.Schema, item.Schema)],
        RowRules rules =>
        [
            .. rules.All.SelectMany(static rule => PartKeys(rule.Id, rule.Name)),
            .. rules.All.SelectMany(static rule => rule.Conditions).SelectMany(static condition => WordKeys(condition.Text)),
            .. rules.Triggers.SelectMany(static trigger => TypeKeys([trigger.Function])
                .Append(UseOf(trigger.Referenced)).Append(KeyOf(Kind.Part, trigger.Constraint))),
        ],
        EventTrigger trigger => TypeKeys([trigger.Function]),
        Extension extension => [KeyOf(Kind.Schema, extension.Schema)],
        CollationDefinition collation => [KeyOf(Kind.Schema, collation.Schema)],
        _ => [],
    };

    private static List<long> KeysOf(Table table)
    {
        List<long> keys = [.. NameKeys(table.Schema, table.Name), KeyOf(Kind.Part, table.Oid)];
        keys.AddRange(TypeKeys(table.Columns.Select(static column => column.DeclaredType.Oid)));
        keys.AddRange(MarkIf(table.Statistics.Count > 0, CatalogMark.Statistics));
        if (table.Parent != 0)
            keys.Add(UseOf(table.Parent));
        foreach (long parent in table.Inherits)
            keys.Add(UseOf(parent));
        foreach (Column column in table.Columns)
        {
            if ((column.Default ?? column.Generated) is { } text)
                keys.AddRange(WordKeys(text));
            if (column.SequenceId is { } sequence)
                keys.Add(UseOf(sequence));
        }

        foreach (TableIndex index in table.Indexes)
        {
            if (!index.IsHidden)
                keys.AddRange([KeyOf(table.Schema, index.Name), .. PartKeys(index.Oid, index.Name)]);
            keys.AddRange(MarkIf(index.Method is not null, CatalogMark.InvertedIndex));
            foreach (string text in index.Expressions)
            {
                keys.AddRange([.. WordKeys(text), KeyOf(Kind.Mark, (long)CatalogMark.ComputedIndex)]);
                keys.AddRange(MarkIf(text.Contains('.', StringComparison.Ordinal), CatalogMark.QualifiedIndex));
            }
        }

        foreach (TableCheckConstraint check in table.Checks)
            keys.AddRange([.. PartKeys(check.Oid, check.Name), .. WordKeys(check.Condition)]);
        foreach (ForeignKey key in table.ForeignKeys)
            keys.AddRange([.. PartKeys(key.Oid, key.Name), KeyOf(Kind.Parent, key.ReferencedTable)]);
        return keys;
    }

    private static long[] NameKeys(string schema, string name) => [KeyOf(schema, name), KeyOf(Kind.Name, name), KeyOf(Kind.Schema, schema)];

    private static long[] PartKeys(long id, string name) => [KeyOf(Kind.Part, id), KeyOf(Kind.Name, name)];

    private static long[] MarkIf(bool isMarked, CatalogMark mark) => isMarked ? [KeyOf(Kind.Mark, (long)mark)] : [];

    private static long UseOf(long id) => KeyOf(Kind.Use, id);

    private static IEnumerable<long> TypeKeys(IEnumerable<uint> types) =>
        types.Where(static oid => oid >= Oids.FirstUserOid).Select(static oid => UseOf(Oids.IdOf(CatalogTypes.SourceOf(oid))));

    private static IEnumerable<long> WordKeys(string? text) => WordsOf(text ?? "").Select(static word => KeyOf(Kind.Word, word));

    /// <summary>Splits a text into runs of letters, digits and underscores, in upper case. Numbers are left out.</summary>
    private static IEnumerable<string> WordsOf(string text)
    {
        for (int start = 0, end = 0; start < text.Length; start = ++end)
        {
            while (end < text.Length && (char.IsAsciiLetterOrDigit(text[end]) || text[end] is '_' or >= '\u0080'))
                end++;
            if (end > start && !char.IsAsciiDigit(text[start]))
                yield return text[start..end].ToUpperInvariant();
        }
    }
}
