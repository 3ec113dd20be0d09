//! The shop that the page about views and processes points to.

use bellwether_tests::Lab;

use crate::program::python;

const ROWS: &str = "shipped: 0 reserved, 12 paid\ncancelled: 0 reserved, 0 paid\n";

#[tokio::test]
async fn the_shop_ships_one_order_and_cancels_the_other_and_its_view_can_be_built_again() {
    let lab = Lab::default();
    let nodes = lab.two().await;
    // Again at another node with the same database, and then with a new one.
    for (round, (node, database)) in [(0, "shop.db"), (1, "shop.db"), (0, "new.db")].into_iter().enumerate() {
        let database = lab.folder().join(database).display().to_string();
        let output = python("checkout.py", &[&nodes[node].url(), &database]).await;
        assert!(
            output.contains(" is undone `charge`: the card is declined\n"),
            "{output}"
        );
        assert!(
            output.ends_with(&format!("declined\n{}", ROWS.repeat(round + 1))),
            "{output}"
        );
    }
    // The numbers that the database has come again.
    nodes[0].client().await.call("DELETE /v1/streams/shop").await;
    let database = lab.folder().join("shop.db").display().to_string();
    let output = python("checkout.py", &[&nodes[0].url(), &database]).await;
    assert!(output.ends_with(&format!("declined\n{ROWS}")), "{output}");
}
