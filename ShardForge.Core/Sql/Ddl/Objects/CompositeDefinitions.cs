using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>
/// Runs CREATE TYPE … AS (…) and ALTER TYPE … ATTRIBUTE. Fields are stored by position, so only DROP ATTRIBUTE rewrites the tables that
/// store values of the type.
/// </summary>
internal sealed class CompositeDefinitions(DdlContext context)
{
    public void Create(UserType type, IReadOnlyList<ColumnDefinition> fields) => context.Change.Put(fields.Aggregate(type, Add));

    public async ValueTask AlterAsync(UserType old, IReadOnlyList<AlterAction> actions)
    {
        UserType type = old with { Parts = [.. old.Parts.Zip(old.PartIds, static (part, id) => part with { Id = id })] };
        foreach (AlterAction action in actions.OrderBy(static action => action is DropColumn ? 0 : action is SetColumnType ? 1 : 2))
        {
            type = action switch
            {
                AddColumn add => Add(type, add.Column),
                DropColumn drop => Drop(type, drop),
                SetColumnType set => SetType(type, set),
                _ => Rename(type, (RenameColumn)action),
            };
        }

        type = type with { Parts = [.. type.Parts.Select(part => part with { Id = part.Id ?? context.Change.TakeId() })] };
        DroppedFields dropped = new(old, [.. actions.OfType<DropColumn>().Select(static drop => drop.Column)]);
        int[] gaps = dropped.Numbers;
        type = type with { DroppedNumbers = gaps.Length + type.Parts.Count > SizeLimits.TableColumnsMax ? [] : gaps };
        dropped.MoveComments(context);
        if (!actions.Any(static action => action is SetColumnType or RenameColumn))
            new DefinitionUpdate(context).RewriteValues(type, (value, _, next) => dropped.Convert(value, next), dropped.Follow);
        else if (!dropped.IsEmpty)
            throw SqlException.NotSupported("DROP ATTRIBUTE and ALTER ATTRIBUTE in one statement");
        context.Change.Put(type);
        foreach ((Table table, _) in dropped.IsEmpty ? [] : FindColumns(old).DistinctBy(static each => each.Table.Id))
            await dropped.RewriteAsync(context, table, context.Catalog.Types.With(type.Oid, type)).ConfigureAwait(false);
        context.Change.Finish();
        await context.CompleteAsync().ConfigureAwait(false);
    }

    private IEnumerable<(Table Table, Column Column)> FindColumns(UserType type) => context.Catalog.Tables
        .SelectMany(table => table.Columns.Where(column => column.DeclaredType.Contains(type.Oid)), static (table, column) =>
            (table, column));

    private static SqlException Missing(UserType type, string name) =>
        new(SqlState.UndefinedColumn, $"column \"{name}\" of relation \"{type.Name}\" does not exist");

    private UserType Drop(UserType type, DropColumn drop)
    {
        if (!type.Parts.Any(part => part.Name == drop.Column))
            context.Skip(Missing(type, drop.Column), drop.IfExists);
        return type with { Parts = [.. type.Parts.Where(part => part.Name != drop.Column)] };
    }

    private UserType SetType(UserType type, SetColumnType set)
    {
        TypePart old = type.Parts.FirstOrDefault(part => part.Name == set.Column) ?? throw Missing(type, set.Column);
        if (FindColumns(type).FirstOrDefault() is ({ } table, { } column))
        {
            throw new SqlException(
                SqlState.FeatureNotSupported, $"cannot alter type \"{type.Name}\" because column \"{table.Name}.{column.Name}\" uses it");
        }

        new DependencyGraph(context).RequireNoReaders(NamedObject.Of(type), set.Column);

        TypePart changed =
            Add(type with { Parts = [] }, new(set.Position, set.Column, set.Type, []) { Collation = set.Collation }).Parts[0];
        return type with { Parts = [.. type.Parts.Select(part => part == old ? changed with { Id = old.Id } : part)] };
    }

    private UserType Add(UserType type, ColumnDefinition field)
    {
        SizeLimits.CheckColumns(type.Parts.Count + 1);
        RequireFree(type, field.Name);
        SqlType fieldType = Authorization.CheckType(context.Evaluation, context.CreatePlan().Types.Resolve(field.Type));
        if (fieldType.Contains(type.Oid))
            throw new SqlException(SqlState.InvalidTableDefinition, $"composite type {type.Name} cannot be made a member of itself");
        fieldType = context.Collate(fieldType, field.Collation);
        context.Change.RequireStorable(field.Name, fieldType);
        TypePart part = new(field.Name, fieldType.Oid, TypeModifier.Encode(fieldType, field.Type), fieldType.OwnCollation);
        return type with { Parts = [.. type.Parts, part] };
    }

    private static UserType Rename(UserType type, RenameColumn rename)
    {
        if (!type.Parts.Any(part => part.Name == rename.Column))
            throw new SqlException(SqlState.UndefinedColumn, $"column \"{rename.Column}\" does not exist");
        RequireFree(type, rename.NewName);
        return type with
        {
            Parts =
            [.. type.Parts.Select(part => part.Name == rename.Column ? part with { Name = rename.NewName } : part)]
        };
    }

    private static void RequireFree(UserType type, string name)
    {
        if (type.Parts.Any(part => part.Name == name))
            throw new SqlException(SqlState.DuplicateColumn, $"column \"{name}\" of relation \"{type.Name}\" already exists");
    }
}
