"""Does the web console show and change what it should, and nothing else?

    tests/system/run admin/console.py --zkd target/release/zkd
    tests/system/run admin/console.py --zkd target/release/zkd --pictures docs/images     makes the pictures of the documents, and tests nothing

Opens the console of an ensemble of three in Chromium, as people with a mouse, a keyboard or a phone do: servers freeze, data are
read and changed, operators act, names and data try to be more than text, and other sites try to change something.
Needs root.
"""
import argparse
import sys
import time

from playwright.sync_api import Error, expect, sync_playwright

from admin.console_tests import actions, appearance, changes, data, pages, rights, surroundings, verdicts
from admin.console_tests.browser import SIZE, Consoles, make_ensemble
from admin.console_tests.pictures import take_pictures
from support.named_hosts import enter_network

CHROMIUM = "/usr/bin/chromium"
# Only a test that fails waits for so long.
TIMEOUT_MS = 30_000

TESTS = (
    pages.every_member_has_its_own_figures,
    pages.frozen_servers_are_noticed,
    pages.a_phone_shows_everything_in_its_width,
    appearance.every_page_fits_a_desktop_and_a_phone,
    appearance.a_standalone_server_fits_too,
    appearance.tiles_warn_when_zkd_status_does,
    appearance.commands_are_code_and_names_are_text,
    data.data_are_shown_as_text,
    data.data_are_changed,
    data.a_search_finds_only_what_the_user_may_list,
    data.acls_are_edited_without_losing_hashes,
    data.a_subtree_is_deleted_as_confirmed,
    changes.a_znode_that_was_created_again_is_a_conflict,
    changes.a_conflict_shows_both_sides_and_keeps_the_input,
    changes.json_is_only_indented,
    changes.saving_changes_only_what_was_edited,
    changes.any_data_are_downloaded_and_uploaded,
    changes.a_child_is_offered_its_parents_acl,
    changes.the_tree_shows_what_a_partial_deletion_has_left,
    actions.the_holder_of_a_lock_is_found_and_closed,
    actions.a_trace_shows_the_requests_to_all_members,
    actions.members_are_drained_reloaded_and_made_leader,
    actions.an_application_is_shown_against_its_limits,
    actions.everything_works_with_tls_only,
    verdicts.a_rebalance_that_achieves_nothing_says_why,
    verdicts.a_crash_is_a_recent_event_and_ends_a_members_trace,
    verdicts.the_leader_moves_to_the_member_of_the_dry_run,
    verdicts.a_drain_asks_again_if_its_member_has_become_the_leader,
    verdicts.a_reload_applies_only_the_changes_that_were_shown,
    verdicts.members_change_as_planned_and_shown,
    surroundings.logins_at_two_members_of_one_host_both_hold,
    surroundings.an_application_browses_its_subtrees_without_violations,
    surroundings.a_replaced_password_keeps_the_users_text,
    surroundings.sasl_is_required,
    surroundings.client_certificates_are_required_of_a_browser_on_another_host,
    surroundings.an_apache_server_leads,
    rights.others_change_nothing,
    rights.an_invented_login_from_elsewhere_is_refused,
    rights.a_link_logs_in_once,
    rights.settings_limit_the_console,
    data.many_children_are_usable,
)
# Only with --only.
LONG_TESTS = (data.a_million_znodes_are_usable,)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zkd", required=True)
    parser.add_argument("--pictures", metavar="DIRECTORY")
    parser.add_argument("--only", nargs="+", metavar="TEST", choices=[test.__name__ for test in TESTS + LONG_TESTS])
    args = parser.parse_args()
    enter_network(SIZE)
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright, make_ensemble(args.zkd) as ensemble:
        consoles = Consoles(playwright.chromium.launch(executable_path=CHROMIUM, args=["--no-sandbox"]))
        ensemble.wait_for_roles()
        if args.pictures:
            take_pictures(consoles, ensemble, args.pictures)
            return 0
        for test in TESTS if args.only is None else [test for test in TESTS + LONG_TESTS if test.__name__ in args.only]:
            began = time.monotonic()
            try:
                test(consoles, ensemble)
            except (AssertionError, Error) as failure:
                raise AssertionError("%s: %s %s" % (test.__name__, failure, consoles.problems or "")) from failure
            assert not consoles.problems, "%s: the page has problems: %s" % (test.__name__, consoles.problems)
            consoles.close()
            print("%s: ok (%.1f s)" % (test.__name__, time.monotonic() - began), flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
