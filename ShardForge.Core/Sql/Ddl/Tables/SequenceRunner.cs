using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Security;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Creates and alters sequences, and links them to columns: as an identity, as a default, or by OWNED BY.</summary>
internal sealed class SequenceRunner(DdlContext context)
{
    public void Create(string schema, CreateSequence create) => Store(SequenceBuilder.Apply(
        new Sequence
        {
            Id = context.Change.TakeId(),
            Schema = schema,
            Name = create.Name.Name,
            IsUnlogged = create.Persistence == TablePersistence.Unlogged,
        }, create.Options, isNew: true), create.Options);

    /// <summary>Creates the sequence of an identity or serial column. The <paramref name="table"/> need not have its columns.</summary>
    public long CreateFor(Table table, Column column, IReadOnlyList<SequenceOption> options)
    {
        string[] taken = [.. context.Change.ChangedSequences.Values.OfType<Sequence>().Where(each => each.Schema == table.Schema)
            .Select(static each => each.Name)];
        string name = options.FirstOrDefault(static option => option.Kind == SequenceOptionKind.SequenceName)?.Object!.Name
            ?? context.ChooseName(table.Schema, [table.Name, column.Name, "seq"], taken);
        if (context.IsTaken(table.Schema, name) || taken.Contains(name) || name == table.Name)
            throw new SqlException(SqlState.DuplicateTable, $"relation \"{name}\" already exists");
        Sequence sequence = new()
        {
            Id = context.Change.TakeId(),
            Schema = table.Schema,
            Name = name,
            Type = column.Type,
            IsUnlogged = table.IsUnlogged,
            OwnerTable = table.Id,
            OwnerColumn = column.Id,
        };
        Store(SequenceBuilder.Apply(sequence, options, isNew: true), options);
        return sequence.Id;
    }

    public async ValueTask AlterAsync(AlterSequence alter)
    {
        if (new RenameRunner(context).FindSequence(alter.Name, alter.IfExists) is not { } sequence)
            return;
        if (alter.IsUnlogged is not null && SchemaNames.IsTemporary(sequence.Schema))
        {
            throw new SqlException(
                SqlState.InvalidTableDefinition, $"cannot change logged status of sequence \"{sequence.Name}\" because it is temporary");
        }

        await AlterAsync(sequence with { IsUnlogged = alter.IsUnlogged ?? sequence.IsUnlogged }, alter.Options).ConfigureAwait(false);
        if (alter.MovesHome)
            await Colocation.MoveAsync(context, sequence).ConfigureAwait(false);
        context.Change.Finish();
    }

    /// <summary>
    /// Sets a column's default. A plain <c>nextval('s')</c> is stored as the sequence's id, so that it survives a rename.
    /// </summary>
    public Column WithDefault(Column column, Expression? value)
    {
        bool isInteger = column.Type == SqlTypes.Int2 || column.Type == SqlTypes.Int4 || column.Type == SqlTypes.Int8;
        if (isInteger && value is FunctionCall { Name: { Name: "nextval", Schema: null or "pg_catalog" }, Arguments: [var argument] }
            && (argument.Value is CastExpression cast ? cast.Operand : argument.Value) is StringLiteral text
            && SqlParser.ParseExpression(text.Value) is ColumnReference parsed)
        {
            ObjectName name = new(text.Position, parsed.Parts.Count > 1 ? parsed.Parts[^2] : null, parsed.Name);

            // In nextval('s'::text), which old schemas have, the name is looked up at each call, so the sequence may be created later.
            bool isLate = argument.Value is CastExpression { Type.Name.Name: not "regclass" };
            if (new RenameRunner(context).FindSequence(name, ifExists: isLate) is { } sequence)
            {
                context.Change.UsedRelations.Add(sequence.Id);
                return column with { Default = null, SequenceId = sequence.Id };
            }
        }

        if (column is { Modifier: < 0, DeclaredType.IsDomain: false } && (value is NullLiteral
            || (value is CastExpression { Operand: NullLiteral } typed && context.CreatePlan().Types.Find(typed.Type) == column.Type)))
        {
            value = null;
        }

        return column with { Default = value is null ? null : ExpressionText.Write(value), SequenceId = null };
    }

    /// <summary>Runs ADD GENERATED, SET GENERATED or DROP IDENTITY on a column.</summary>
    public async ValueTask<Column> AlterIdentityAsync(Table table, Column column, AlterAction action)
    {
        bool isIdentity = column.Identity != IdentityKind.None;
        string? obstacle = action switch
        {
            AddIdentity when !column.IsNotNull => "must be declared NOT NULL before identity can be added",
            AddIdentity when isIdentity => "is already an identity column",
            AddIdentity when column is not { Default: null, SequenceId: null, Generated: null } => "already has a default value",
            SetIdentity or DropIdentity { IfExists: false } when !isIdentity => "is not an identity column",
            _ => null,
        };
        if (obstacle is not null)
            throw new SqlException(SqlState.NotInRequiredState, $"column \"{column.Name}\" of relation \"{table.Name}\" {obstacle}");
        switch (action)
        {
            case AddIdentity add:
                long sequence = CreateFor(table, column, add.Identity.Options);
                return column with { Identity = KindOf(add.Identity.IsAlways), SequenceId = sequence };
            case SetIdentity set:
                await AlterAsync(context.Change.GetSequence(column.SequenceId!.Value), set.Options).ConfigureAwait(false);
                return set.IsAlways is { } isAlways ? column with { Identity = KindOf(isAlways) } : column;
            case DropIdentity when isIdentity:
                context.Change.Delete(context.Change.GetSequence(column.SequenceId!.Value));
                return column with { Identity = IdentityKind.None, SequenceId = null };
            default:
                return column;
        }
    }

    /// <summary>
    /// Handles the columns that use a sequence which the statement has dropped: with CASCADE they lose their default, and otherwise the
    /// statement fails. Called at the end of the statement.
    /// </summary>
    public void ReleaseDropped(bool isCascade)
    {
        if (context.Change.OldStates.Count == 0)
            return;
        Dictionary<long, Sequence> dropped = context.Change.ChangedSequences.Where(static each => each.Value is null)
            .Select(each => context.Catalog.FindSequence(each.Key)).OfType<Sequence>().ToDictionary(static each => each.Id);
        IEnumerable<long> users = dropped.Values.SelectMany(each => TextUsers.Of(context.Catalog, each.Id, each.Name)).Distinct().Order();
        foreach (Table table in context.Change.TablesAmong(users).Where(table => table.Columns.Any(IsOrphan)).ToArray())
        {
            if (table.Columns.FirstOrDefault(each => IsOrphan(each) && (!isCascade || each.Identity != IdentityKind.None)) is { } column)
            {
                (string sequence, string user) = (DroppedOf(column)!.Name, $"column {column.Name} of table {table.Name}");
                throw column.Identity == IdentityKind.None
                    ? Dependents.StillNeeded($"sequence {sequence}", [$"default value for {user} depends on sequence {sequence}"])
                    : new SqlException(SqlState.DependentObjectsStillExist, $"cannot drop sequence {sequence} because {user} requires it");
            }

            context.Change.Replace(table, table with
            {
                Columns = [.. table.Columns.Select(each => IsOrphan(each) ? each with { SequenceId = null, Default = null } : each)],
            });
        }

        bool IsOrphan(Column column) => DroppedOf(column) is not null;

        Sequence? DroppedOf(Column column) => dropped.GetValueOrDefault(column.SequenceId ?? 0)
            ?? (dropped.Count > 0 && column.Default is { } text
                ? context.Definitions.Bind(DefinitionSite.BinderOf(text, []), out _).Objects : [])
                .Select(used => dropped.GetValueOrDefault(Oids.IdOf(used.Oid))).FirstOrDefault(static found => found is not null);
    }

    private static IdentityKind KindOf(bool isAlways) => isAlways ? IdentityKind.Always : IdentityKind.ByDefault;

    private async ValueTask AlterAsync(Sequence old, IReadOnlyList<SequenceOption> options)
    {
        Sequence sequence = SequenceBuilder.Apply(old, options, isNew: false);
        if ((sequence.Min > old.Min || sequence.Max < old.Max) && options.All(static option => option.Kind != SequenceOptionKind.Restart))
        {
            SequenceState state = await context.Schema.Session.Sequences.ReadAsync(old, context.Cancellation).ConfigureAwait(false);
            SequenceBuilder.RequireWithin(sequence, "RESTART", state.Last);
        }

        Store(sequence, options);

        // Calls under the new definition may move the state backward. They get a copy, so that a rollback repeats no number.
        bool mayGoBack = old.Increment > 0 != sequence.Increment > 0
            || (sequence.IsCycle && SequenceRule.Of(sequence) != SequenceRule.Of(old));
        if (mayGoBack && !context.Change.NewStates.ContainsKey(sequence.Id))
        {
            await context.Locks.KeepCallersOutAsync(old).ConfigureAwait(false);
            SequenceState state = await context.Schema.Session.Sequences.ReadAsync(old, context.Cancellation).ConfigureAwait(false);
            context.Change.Restart(sequence, new SequenceState(state.Last, state.IsCalled));
        }
    }

    private void Store(Sequence sequence, IReadOnlyList<SequenceOption> options)
    {
        if (options.FirstOrDefault(static option => option.Kind == SequenceOptionKind.OwnedBy) is { } owned)
            sequence = WithOwner(sequence, owned.Object);
        context.Change.Put(sequence);
        if (options.FirstOrDefault(static option => option.Kind == SequenceOptionKind.Restart) is not { } restart)
            return;
        SequenceBuilder.RequireWithin(sequence, "RESTART", restart.Value ?? sequence.Start);
        context.Change.Restart(sequence, new SequenceState(restart.Value ?? sequence.Start, IsCalled: false));
    }

    /// <summary>
    /// Applies OWNED BY. In <paramref name="column"/>, the catalog, schema and name parts hold the schema, table and column.
    /// </summary>
    private Sequence WithOwner(Sequence sequence, ObjectName? column)
    {
        if (context.Catalog.UsersOf(sequence.Id, context.Catalog.FindTable).SelectMany(static table => table.Columns)
            .Any(each => each.SequenceId == sequence.Id && each.Identity != IdentityKind.None))
            throw new SqlException(SqlState.FeatureNotSupported, "cannot change ownership of identity sequence");
        if (column is null)
            return sequence with { OwnerTable = 0, OwnerColumn = 0 };
        ObjectName name = new(0, column.Catalog, column.Schema ?? throw new SqlException(SqlState.SyntaxError, "invalid OWNED BY option"));
        new DdlPrivileges(context).Check(new Alter(0, ObjectKind.Table, name, IfExists: false, []));
        Table table = context.CreatePlan().GetTable(name);
        return table.Schema == sequence.Schema
            ? sequence with { OwnerTable = table.Id, OwnerColumn = table.Columns[AlterRunner.Find(table, column.Name, position: 0)].Id }
            : throw new SqlException(SqlState.NotInRequiredState, "sequence must be in same schema as table it is linked to");
    }
}
