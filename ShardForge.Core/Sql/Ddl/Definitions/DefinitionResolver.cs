using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Definitions;

/// <summary>Converts a text that <paramref name="plan"/> has bound to a <see cref="Definition"/>. An instance is used once.</summary>
/// <remarks>It reads both what a user has just written, which has no <paramref name="key"/> yet, and what 0.2 and 0.3 stored.</remarks>
internal sealed class DefinitionResolver(string text, PlanContext plan, DefinitionKey? key = null)
{
    private readonly TokenEdits _text = new(text);
    private readonly UsedNames _names = plan.Names!;
    private readonly List<ObjectReference> _found = [];
    private readonly Dictionary<ScopeColumn, (long Relation, int Id, bool KeepsName)> _sources = [];
    private readonly HashSet<ScopeColumn> _lastColumns = [];
    private readonly Dictionary<uint, ILookup<string, long>> _columns = [];

    // These are the items that take their name from what is in them, the innermost first. RETURN x has no place for an alias.
    private ILookup<string, Range> Items => field ??= _names.UnnamedItems.Select(static each => (ColumnNames.Of(each.Value), each.Key))
        .Concat(_names.Functions.Where(each => each.Value.Alias is null && !_text.Tokens[each.Key.End].Is("as"))
            .Select(static each => (each.Value.Table.Name, each.Key)))
        .Where(each => key?.Kind != DefinitionKind.Body || !each.Key.Equals(1..(_text.Tokens.Count - 1)))
        .OrderBy(static each => each.Key.End.Value).ToLookup(static each => each.Item1, static each => each.Key);

    private bool IsOfRow => key?.Kind < DefinitionKind.Query;

    public Definition Resolve(SqlException? fault = null)
    {
        uint owner = key is { Owner: var id } ? Oids.Of(id) : 0;
        View? view = key?.Kind == DefinitionKind.Query ? plan.Catalog.FindView(key.Value.Owner) : null;
        _found.AddRange(plan.Objects.Select(OfObject));
        _found.AddRange(_names.Keys.Select(used => new ObjectReference(ReferenceKind.Key, Oids.Of(used.Table), used.Index,
            _text.Find(used.Position) is { } at
                ? _text.Tokens[_text.Tokens.FindIndex(at, static each => each.Is("constraint")) + 1].Position : 0)));
        _found.AddRange(_names.RoutineNames.Select(position => new ObjectReference(ReferenceKind.Qualifier, owner, 1, position)));
        _found.AddRange(_names.Parameters.Select(each => At(new(ReferenceKind.Parameter, 0, each.Value, each.Key), offset: 0)));
        _found.AddRange(_names.Columns.Where(static used => used is { Qualifiers: > 0, Table.Schema: not null })
            .Select(static used => new ObjectReference(ReferenceKind.Qualifier, used.Table.RelationOid, used.Qualifiers, used.Position)));
        foreach (UsedRelation used in plan.Relations)
        {
            TableAlias? alias = used.Source.Alias;
            bool keepsNames = view is null && (alias?.Columns.Count > 0 || used.Columns.Any(each => _names.Joined.Contains(each.Column)));
            ObjectReference relation = new(ReferenceKind.Relation, Oids.Of(used.Id), 0, used.Source.Name.Position);
            _found.Add(relation with { Name = alias?.Name, AliasAt = alias?.Position ?? 0, KeepsName = keepsNames });
            AddSource(used.Id, used.Columns, keepsNames, isOfView: view is not null);
        }

        foreach (UsedRowType used in view is null ? plan.RowTypes : [])
            AddSource(used.Id, used.Columns, keepsNames: false, isOfView: false);
        _names.Aliased.ForEach(each => AddAliases(each.Table, each.Alias.Columns.Count));
        foreach (UsedField used in _names.Fields.Where(static used => used.Row.IsUserDefined))
        {
            if (used.Name.Length == 0)
                _found.Add(new(ReferenceKind.Row, used.Row.Oid, 0, 0));
            else if (view is null || !StoredRowTypes.IsRowType(used.Row.Oid))
                _found.Add(At(OfPart(ReferenceKind.Field, CatalogTypes.SourceOf(used.Row.Oid), used.Name, used.Position), used.Offset));
        }

        // A view has the ids of its columns in its own row, and its text keeps the names that they once had.
        _found.AddRange((view?.Reads ?? []).Where(static read => read.IsUsed)
            .Select(read => OfPart(ReferenceKind.Column, Oids.Of(read.Relation), NameOf(read.Relation, read.Column), 0)));
        if (fault is not null && IsOfRow)
            _found.AddRange(ExpressionColumns.Find(text).Select(token => OfPart(ReferenceKind.Column, owner, token.Text, token.Position)));
        else if (view is null)
            AddColumns();
        return new Definition(text, [.. _found.Select(each => _text.Find(each.Position) is null ? each with { Position = 0 } : each)
            .Distinct().Concat(_names.Aliased.DistinctBy(static each => each.Alias.Position).SelectMany(OfColumnList))
            .OrderBy(static each => each.Position)])
        { Fault = fault };
    }

    private ObjectReference OfObject(UsedObject used) => used switch
    {
        { IsOfExtension: true } => new(ReferenceKind.Member, used.Oid, 0, used.Position) { Name = used.Name },
        { LiteralType: not { } } => new(ReferenceKind.Object, used.Oid, 0, used.Position) { AliasAt = EndOfItem(used.Position, used.Name) },
        { LiteralType: { IsUserDefined: false } type, Time: null } => new(ReferenceKind.Literal, used.Oid, type.Oid, used.Position),
        { LiteralType: var type } => new(ReferenceKind.Value, type.IsUserDefined ? used.Oid : 0, 0, used.Position)
        {
            Name = key is null && used.Time is { } time ? type.Format.Format(time, EvaluationContext.Default) : null,
        },
    };

    private void AddSource(long relation, IReadOnlyList<(int Id, ScopeColumn Column)> columns, bool keepsNames, bool isOfView)
    {
        foreach ((int id, ScopeColumn column) in columns)
        {
            _sources[column] = (relation, id, keepsNames);
            if (!isOfView && (column.IsNeeded || _names.Assigned.Contains(column)))
                _found.Add(OfPart(ReferenceKind.Column, Oids.Of(relation), NameOf(relation, id), 0));
        }

        // A view does not see the columns that its sources gain.
        if (!isOfView && columns.Count > 0)
            _lastColumns.Add(columns[^1].Column);
    }

    private void AddAliases(ScopeTable table, int listed)
    {
        foreach ((int place, ScopeColumn column) in table.Columns.Index())
        {
            if (_sources.TryGetValue(table.Joined is [] ? column : column.Original ?? column, out (long, int, bool KeepsName) source))
                _sources[column] = source with { KeepsName = source.KeepsName || place < listed };
        }
    }

    private IEnumerable<ObjectReference> OfColumnList((TableAlias Alias, ScopeTable Table) list)
    {
        Queue<string> names = new(list.Alias.Columns);
        foreach ((ScopeColumn column, bool isAfter) in PlacesIn(list.Table).TakeWhile(_ => names.Count > 0))
        {
            yield return OfColumn(ReferenceKind.Alias, list.Table, column, list.Alias.Position, mayQualify: false) with
            {
                Oid = _sources.TryGetValue(column, out (long Relation, int, bool) source) ? Oids.Of(source.Relation) : 0,
                Name = isAfter ? null : names.Dequeue(),
            };
        }
    }

    /// <summary>Returns the columns in the order of <c>*</c>, and the place after each relation's last one, even if it is merged.</summary>
    private (ScopeColumn Column, bool IsAfter)[] PlacesIn(ScopeTable table)
    {
        if (StackGuard.Descend(table).Joined is [])
            return [.. table.Columns.SelectMany(each => new[] { (each, false), (each, true) }.Take(_lastColumns.Contains(each) ? 2 : 1))];
        Queue<ScopeColumn> own = new(table.Columns);
        return [.. table.Joined
            .SelectMany(inner => inner.Leading.Select(static each => (Column: each, IsAfter: false)).Concat(PlacesIn(inner)))
            .Where(static each => each.IsAfter || each.Column is { IsVisible: true, IsMerged: false }).Distinct()
            .Select(each => each.IsAfter ? each : (own.Dequeue(), false))];
    }

    private void AddColumns()
    {
        foreach (UsedColumn used in _names.Columns.Where(used => !_names.Stars.ContainsKey(used.Position)))
        {
            _found.Add(used.Column is null ? new(ReferenceKind.Row, used.Table.RelationOid, 0, used.Position) { KeepsName = !IsOfRow }
                : At(OfColumn(ReferenceKind.Column, used.Table, used.Column, used.Position,
                    mayQualify: used is { Qualifiers: 0, IsTarget: false } && !IsOfRow), 2 * used.Qualifiers));
        }

        foreach ((int position, (ScopeTable Table, ScopeColumn Column)[] columns) in _names.Stars)
        {
            // Two columns of a subquery can have the same name, and each must keep its place.
            _found.AddRange(columns.Select((each, i) => OfColumn(ReferenceKind.Star, each.Table, each.Column, position, mayQualify: true)
                is var star && star.Oid == 0 ? star with { Part = i } : star));
        }
    }

    private ObjectReference OfColumn(ReferenceKind kind, ScopeTable table, ScopeColumn column, int position, bool mayQualify)
    {
        (uint oid, string? name) = _sources.TryGetValue(column, out (long Relation, int Id, bool KeepsName) source)
            ? (Oids.Of(source.Relation), NameOf(source.Relation, source.Id)) : (table.RelationOid, column.Name);
        return OfPart(kind, oid, name, position) with
        {
            Name = kind == ReferenceKind.Star ? column.Name : null,
            Table = mayQualify && (table.IsOfCondition || _text.HasName(table.Name)) ? table.Name : null,
            KeepsName = source.KeepsName || name != column.Name,
        };
    }

    private ObjectReference OfPart(ReferenceKind kind, uint oid, string? name, int position)
    {
        if (!_columns.TryGetValue(oid, out ILookup<string, long>? ids))
            _columns[oid] = ids = Definition.ColumnsOf(plan.Catalog, oid).ToLookup(static each => each.Name, static each => each.Id);
        return name is not null && ids.Contains(name) ? new(kind, oid, ids[name].First(), position) : new(kind, 0, 0, position);
    }

    private string? NameOf(long relation, int column) =>
        plan.Catalog.Objects.TryGetRelation(Oids.Of(relation), out RelationEntry? found) ? found.FindColumn(column)?.Name : null;

    /// <summary>Moves a reference from the start of a dotted name to its own token.</summary>
    private ObjectReference At(ObjectReference reference, int offset) =>
        _text.Find(reference.Position) is { } at && _text.Tokens.ElementAtOrDefault(at + offset) is var token ? reference with
        {
            Position = token.Position,
            AliasAt = _names.OutputNames.Contains(reference.Position) ? token.Position : EndOfItem(token.Position, token.Text),
        } : reference;

    private int EndOfItem(int position, string name) => _text.Find(position) is not { } at ? 0 : Items[name]
        .Where(item => item.Start.Value <= at && at < item.End.Value).Select(item => _text.Tokens[item.End.Value - 1].Position)
        .FirstOrDefault();
}
