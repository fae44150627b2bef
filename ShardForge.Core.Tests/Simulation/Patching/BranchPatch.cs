using Mono.Cecil;
using Mono.Cecil.Cil;

namespace ShardForge.Tests.Simulation;

/// <summary>Makes each branch of the <see cref="Scope"/> note that it was taken.</summary>
/// <remarks>A branch is one way out of a condition, or a whole method that has no condition. Assertions do not count.</remarks>
internal static class BranchPatch
{
    /// <returns>The place of each branch, for <see cref="Branches"/>.</returns>
    public static List<string> Apply(IEnumerable<Statement> statements, FieldDefinition taken)
    {
        List<string> places = [];
        foreach (IGrouping<MethodDefinition, Statement> method in statements.GroupBy(static each => each.Method))
        {
            (Statement Statement, Instruction Jump, bool[] Counts)[] decisions =
            [
                .. from statement in method
                   from jump in Edges.DecisionsOf(statement)
                   select (statement, jump, Array.ConvertAll(Edges.WaysOf(jump), static way => !Edges.IsFailedAssertion(way))),
            ];
            foreach ((Statement statement, Instruction jump, bool[] counts) in decisions)
                Edges.Divert(method.Key, jump, Array.ConvertAll(counts, isCounted => isCounted ? Note(statement) : []));

            // Accessors and the like are too short to hold a decision, and would only flatter the share.
            if (decisions.Length == 0 && !method.Key.IsSpecialName)
            {
                foreach ((int i, Instruction instruction) in Note(method.First()).Index())
                    method.Key.Body.Instructions.Insert(i, instruction);
            }
        }

        return places;

        Instruction[] Note(Statement statement)
        {
            places.Add($"{statement.File}\t{statement.Start.Line}\t{statement.MethodName}");
            return
            [
                Instruction.Create(OpCodes.Ldsfld, taken), Instruction.Create(OpCodes.Ldc_I4, places.Count - 1),
                Instruction.Create(OpCodes.Add), Instruction.Create(OpCodes.Ldc_I4_1), Instruction.Create(OpCodes.Stind_I1),
            ];
        }
    }
}
