using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Indexing;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Admin.Restoring;

/// <summary>The dependencies of a set of tables: the types, routines, extensions and sequences that they need.</summary>
/// <remarks>
/// A definition has the ids of what it needs. A text without ids, such as a function body or the string in <c>nextval('s'::text)</c>,
/// depends on every object whose name appears in it as a word, which errs on the side of too many.
/// </remarks>
internal sealed class TableDependencies
{
    private readonly CatalogImage _catalog;
    private readonly StoredDefinitions _definitions;
    private readonly HashSet<long> _tables;
    private readonly Dictionary<long, SchemaObject> _objects = [];
    private readonly Dictionary<long, Sequence> _sequences = [];
    private readonly HashSet<long> _shaping;
    private readonly Queue<SchemaObject> _unread = new();

    public TableDependencies(StoredDefinitions definitions, IReadOnlyList<Table> tables)
    {
        CatalogImage catalog = _catalog = definitions.Catalog;
        _definitions = definitions;
        _tables = [.. tables.Select(static table => table.Id)];
        DefinitionSite[] sites = [.. tables.SelectMany(table => DefinitionSite.AllOf(catalog, table.Id))];
        Column[] columns = [.. tables.SelectMany(static table => table.Columns)];
        Add(columns.SelectMany(static column => (uint[])[column.DeclaredType.Oid, column.Type.Collation?.Oid ?? 0]),
            tables.SelectMany(ExtensionsOf), sites.Where(static site => site.Key.Kind == DefinitionKind.Index));
        Follow();
        _shaping = [.. _objects.Keys];
        Trigger[] triggers = [.. tables.SelectMany(table => catalog.FindRules(table.Id)?.Triggers ?? [])];
        Add(triggers.Select(static trigger => trigger.Function), triggers.SelectMany(static trigger => trigger.Arguments),
            sites.Where(static site => site.Key.Kind is < DefinitionKind.Query or DefinitionKind.Rule));
        Follow();

        // No expression names a cast, so the casts of the imported types come along.
        Add([.. catalog.Defined.Routines.Values.Where(IsCastOfImported).Select(static cast => cast.Oid)], []);
        Follow();
        foreach (Sequence sequence in catalog.Sequences)
        {
            if (_tables.Contains(sequence.OwnerTable) || Array.Exists(columns, column => column.SequenceId == sequence.Id))
                _sequences[sequence.Id] = sequence;
        }
    }

    public IEnumerable<SchemaObject> Objects => _objects.Values;

    /// <summary>Whether stored rows or entries of an index depend on how an object is defined.</summary>
    public bool ShapesRows(SchemaObject item) => _shaping.Contains(item.Id);

    /// <summary>The sequences to import: those that the tables own, and other needed ones that the target catalog lacks.</summary>
    public IEnumerable<Sequence> SequencesMissingIn(CatalogImage target) => _sequences.Values
        .Where(sequence => _tables.Contains(sequence.OwnerTable) || !target.TryGetSequence(sequence.Schema, sequence.Name, out _));

    private void Follow()
    {
        while (_unread.TryDequeue(out SchemaObject? item))
        {
            if (item is UserType type)
                Add(type.Parts.SelectMany(static part => (uint[])[part.Type, part.Collation?.Oid ?? 0]),
                    [type.Extension], DefinitionSite.AllOf(_catalog, type.Id));
            else if (item is TextSearchObject)
                Add((item as TextSearchConfiguration)?.Dictionaries ?? [], [(item as TextSearchDictionary)?.Template]);
            else if (item is Routine routine)
                Add(TypesOf(routine).Concat(PartsOf(routine)),
                    [routine.BodyKind == RoutineBodyKind.Text ? routine.Body : null, routine.Extension],
                    DefinitionSite.AllOf(_catalog, routine.Id));
            else
                Add([], _catalog.Defined.Routines.Values.Where(each => each.Extension == item.Name).Select(static each => each.Name));
        }
    }

    private void Add(IEnumerable<uint> types, IEnumerable<string?> texts, params IEnumerable<DefinitionSite> sites)
    {
        Definition[] definitions = [.. sites.Select(_definitions.Get)];
        HashSet<uint> oids = [.. types.Select(CatalogTypes.SourceOf), .. definitions.SelectMany(static each => each.Needs)];
        string text = string.Join(' ', texts.Concat(definitions.SelectMany(static each => each.Fault is not null ? [each.Text]
            : Lexer.Read(each.Text, null, out _).Where(static one => one.Kind == TokenKind.String).Select(static one => one.Text))));
        foreach (SchemaObject item in _catalog.Defined.All.Where(static each => each is not (EventTrigger or Publication)))
        {
            if ((oids.Contains(item.Oid) || Names(text, item.Name)) && !HasRowType(item) && _objects.TryAdd(item.Id, item))
                _unread.Enqueue(item);
        }

        foreach (Sequence sequence in _catalog.Sequences.Where(each => oids.Contains(Oids.Of(each.Id)) || Names(text, each.Name)))
            _sequences[sequence.Id] = sequence;
    }

    // A routine or type that is built on a table's row type belongs to that table, and is not imported as a dependency.
    private bool HasRowType(SchemaObject item) => (item is Routine routine ? TypesOf(routine).Concat(PartsOf(routine)) : [item.Oid])
        .Any(oid => _catalog.Defined.Types.Find(oid) is { } type ? StoredRowTypes.AreIn(type) : _catalog.Defined.Find(oid) is null);

    private bool IsCastOfImported(Routine routine) => routine.IsCast
        && TypesOf(routine).Select(type => _catalog.Defined.Find(CatalogTypes.SourceOf(type))).OfType<SchemaObject>().ToArray()
            is [_, ..] types && Array.TrueForAll(types, type => _objects.ContainsKey(type.Id));

    /// <summary>Returns the extensions that bring the operator classes of a table's indexes.</summary>
    private static IEnumerable<string?> ExtensionsOf(Table table) =>
        from index in table.Indexes
        where index.Method is not null
        from part in index.Columns
        select (part is { OperatorClass: null, Expression: null }
            ? OperatorClasses.FindDefault(index.Method!, table.Columns[table.IndexOfColumn(part.ColumnId)].Type)
            : OperatorClasses.All.FirstOrDefault(each => each.Method == index.Method && each.Name == part.OperatorClass))?.Extension;

    private static IEnumerable<uint> PartsOf(Routine routine) =>
        routine.Parts.Select(static part => part.Oid).Where(static oid => oid != 0);

    private static IEnumerable<uint> TypesOf(Routine routine) => routine.Parameters.Select(static each => each.Type).Append(routine.Result);

    private static bool Names(string text, string name)
    {
        name = name.Replace("\"", "\"\"", StringComparison.Ordinal);
        for (int at = -1; (at = text.IndexOf(name, at + 1, StringComparison.OrdinalIgnoreCase)) >= 0;)
        {
            if (!IsInWord(at - 1) && !IsInWord(at + name.Length))
                return true;
        }

        return false;

        bool IsInWord(int at) => at >= 0 && at < text.Length && (char.IsLetterOrDigit(text[at]) || text[at] == '_');
    }
}
