namespace ShardForge.Sql.Rows.Transactions;

/// <summary>The constraint checks that a transaction has put off until its commit.</summary>
internal interface IDeferredChecks
{
    /// <summary>Returns an action that forgets the checks and the <c>SET CONSTRAINTS</c> statements which come after this call.</summary>
    Action SetSavepoint();
}
